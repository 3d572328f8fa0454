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
	minToken  = 64              // bytes
	maxToken  = 512             // bytes: a user's name has 128

	// taggedToken is a bit that gateways of v0.8 set in the sealed time of a token. It has no meaning.
	taggedToken = 1 << 40

	feedPatience = time.Second // with feeds that are behind
)

// users knows who calls. The gateway has one login for each user, and seals its secret into that user's
// tokens. So each gateway with the same client key takes a young token that another gave out, as etcd's
// clients expect who know several. That key can also seal a token, but the cluster refuses one without the secret.
type users struct {
	client   *client.Client
	certAuth bool         // Options.ClientCertAuth
	failures hostFailures // of logins with tokens of other gateways

	terms  *tokenTerms
	sealed cipher.AEAD
	tokens *tokenCache

	mu    sync.Mutex
	feeds map[feedKey]*feed // while somebody watches
}

// feedKey names the feed of a login.
type feedKey struct {
	who   login
	shard string // the keyspace of a table's shard; empty for the gateway's own
}

// login is a user, and what Client.Login has returned: the cluster refuses it once
// there is another password or once authentication has been disabled.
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
	ended bool // see tokenCache.endAll
}

func newUsers(o Options, terms *tokenTerms, tokens *tokenCache) users {
	secret := o.Client.Secret("tokens")
	block, err := aes.NewCipher(secret[:])
	if err != nil {
		panic(err) // a key of 32 bytes is one
	}
	sealed, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err)
	}
	return users{client: o.Client, certAuth: o.ClientCertAuth, terms: terms, sealed: sealed, tokens: tokens, feeds: map[feedKey]*feed{}}
}

// token makes one for who has logged in.
func (u *users) token(who login, term tokenTerm) string {
	stamp := uint64(time.Now().Unix())
	text := append(binary.BigEndian.AppendUint64(nil, stamp), who.salt[:]...)
	made := tokenText.EncodeToString(u.sealed.Seal(nil, nil, append(text, who.user...), []byte(term.suffix()))) + term.suffix()
	u.tokens.add(made, session{login: who, term: term})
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
	return u.feedOf(ctx, feedKey{who: who}, who.as(u.client))
}

// feedOf is feed for the keyspace or a shard, in which c acts for the login.
func (u *users) feedOf(ctx context.Context, key feedKey, c *client.Client) (f *feed, release func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f = u.feeds[key]; f == nil || f.ended() != nil { // who was logged out may be back
		f = newFeed(c, key.who, connectionOf(ctx).table.budget)
		f.ofShard, u.feeds[key] = key.shard != "", f
		if f.ofShard {
			f.refreshForHeartbeats()
		}
	}
	f.streams++
	f.mu.Lock()
	f.grants = c.ControlPlane().Grants()
	f.mu.Unlock()
	return f, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if f.streams--; f.streams == 0 {
			f.end(context.Canceled)
			if u.feeds[key] == f {
				delete(u.feeds, key)
			}
		}
	}
}

func (u *users) allFeeds() []*feed {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.feeds))
}

// know waits until all feeds of the keyspace know a revision, but not for long. That keeps a compaction from
// overtaking a feed that has to poll, as it does behind a coordinator.
func (u *users) know(ctx context.Context, revision int64) {
	ctx, cancel := context.WithTimeout(ctx, feedPatience)
	defer cancel()
	feeds := slices.DeleteFunc(u.allFeeds(), func(f *feed) bool { return f.ofShard })
	for _, f := range feeds {
		f.reach(revision)
	}
	for _, f := range feeds {
		f.until(ctx, revision)
	}
}
