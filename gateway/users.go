package gateway

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
)

const (
	tokenIdle = 5 * time.Minute // after which a token that nobody uses ends, as in etcd
	maxTokens = 1 << 14
	minToken  = 64      // bytes
	maxToken  = 512     // bytes: a user's name has 128
	mostOfOne = 1 << 10 // tokens of a user; the one that was not used for longest makes room

	// taggedToken is a bit in the sealed time of a token whose salt may be that of a kv.SingleUseLogin.
	// Gateways of earlier releases could not verify a proof with such a salt. They take the token for
	// one of another time, and log in with it as if it came from a gateway with another key.
	taggedToken = 1 << 40

	feedPatience = time.Second // with feeds that are behind
)

// users knows who calls. The cluster knows for whom this gateway may act, and others with the
// same client key: a token only names the login to them. It is sealed, so that each takes a
// young one that another gave out, as etcd's clients expect who know several.
type users struct {
	client   *client.Client
	certAuth bool         // Options.ClientCertAuth
	failures hostFailures // of logins with tokens of other gateways

	terms  *tokenTerms
	sealed cipher.AEAD
	mu     sync.Mutex
	tokens map[string]*session // maxTokens
	feeds  map[login]*feed     // while somebody watches
}

// login is a user, and the salt of the password that was given: the cluster refuses it once
// there is another or, from protocol version 5 on, once authentication has been disabled.
type login struct {
	user string
	salt [16]byte
}

// as is the client on behalf of who logged in.
func (l login) as(c *client.Client) *client.Client { return c.AsLogin(l.user, l.salt) }

// session is what a token stands for.
type session struct {
	login
	term  tokenTerm
	used  time.Time
	ended bool // see endTokens
}

// remember caches a valid token, if there is space.
func (u *users) remember(token string, s session) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.tokens) == maxTokens {
		maps.DeleteFunc(u.tokens, func(_ string, s *session) bool { return time.Since(s.used) > tokenIdle })
	}
	if len(u.tokens) < maxTokens {
		s.used = time.Now()
		u.tokens[token] = &s
	}
}

func (u *users) known(token string) (session, bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	s := u.tokens[token]
	if s == nil || time.Since(s.used) > tokenIdle {
		return session{}, false
	}
	s.used = time.Now()
	return *s, true
}

// endTokens makes the known tokens invalid, as disabling authentication does in etcd. They stay
// known, because an unknown token that is young enough would be accepted again. From protocol
// version 5 on, the replicas also end the tokens of all other gateways.
func (u *users) endTokens() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, s := range u.tokens {
		s.ended = true
	}
}

func newUsers(o Options, terms *tokenTerms) users {
	secret := o.Client.Secret("tokens")
	block, err := aes.NewCipher(secret[:])
	if err != nil {
		panic(err) // a key of 32 bytes is one
	}
	sealed, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err)
	}
	return users{client: o.Client, certAuth: o.ClientCertAuth, terms: terms, sealed: sealed, tokens: map[string]*session{}, feeds: map[login]*feed{}}
}

// token makes one for who has logged in. Those of the user's other passwords make room, and
// if there is none, it is good for a while without being known.
func (u *users) token(who login, term tokenTerm, tagged bool) string {
	now := time.Now()
	stamp := uint64(now.Unix())
	if tagged {
		stamp |= taggedToken
	}
	text := append(binary.BigEndian.AppendUint64(nil, stamp), who.salt[:]...)
	made := tokenText.EncodeToString(u.sealed.Seal(nil, nil, append(text, who.user...), []byte(term.suffix()))) + term.suffix()
	u.mu.Lock()
	defer u.mu.Unlock()
	own, idle, oldest := 0, now, ""
	for token, s := range u.tokens { //order-free: each is judged by itself, or the oldest found
		switch {
		case now.Sub(s.used) > tokenIdle || s.user == who.user && s.salt != who.salt:
			delete(u.tokens, token)
		case s.user == who.user:
			if own++; s.used.Before(idle) {
				idle, oldest = s.used, token
			}
		}
	}
	if own >= mostOfOne {
		delete(u.tokens, oldest)
	}
	if len(u.tokens) < maxTokens {
		u.tokens[made] = &session{login: who, term: term, used: now}
	}
	return made
}

// open is for whom a token was made, here or at another gateway, that is young enough.
func (u *users) open(token string) (who session, ok bool) {
	if len(token) > maxToken {
		return who, false
	}
	token, who.term = splitToken(token)
	raw, err := tokenText.DecodeString(token)
	if err != nil {
		return who, false
	}
	text, err := u.sealed.Open(nil, nil, raw, []byte(who.term.suffix()))
	if err != nil || len(text) < 8+len(who.salt) {
		return who, false
	}
	age := time.Since(time.Unix(int64(binary.BigEndian.Uint64(text)&^taggedToken), 0))
	who.user = string(text[8+copy(who.salt[:], text[8:]):])
	return who, age.Abs() <= tokenIdle
}

// tokenText has one way to write a token.
var tokenText = base64.RawURLEncoding.Strict()

// feed is what a user may know, shared by all streams of who logged in with one password
// until each has released it.
func (u *users) feed(ctx context.Context, who login) (f *feed, release func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f = u.feeds[who]; f == nil || f.ended() != nil { // who was logged out may be back
		f = newFeed(who.as(u.client), who, connectionOf(ctx).table.budget)
		u.feeds[who] = f
	}
	f.streams++
	return f, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if f.streams--; f.streams == 0 {
			f.end(context.Canceled)
			if u.feeds[who] == f {
				delete(u.feeds, who)
			}
		}
	}
}

func (u *users) allFeeds() []*feed {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.feeds))
}

// know waits until all feeds know a revision, but not for long. That keeps a compaction from
// overtaking a feed that has to poll, as it does behind a coordinator.
func (u *users) know(ctx context.Context, revision int64) {
	ctx, cancel := context.WithTimeout(ctx, feedPatience)
	defer cancel()
	feeds := u.allFeeds()
	for _, f := range feeds {
		f.reach(revision)
	}
	for _, f := range feeds {
		f.until(ctx, revision)
	}
}
