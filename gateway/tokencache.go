package gateway

import (
	"container/list"
	"sync"
	"time"

	fair "github.com/tagma-db/tagma/internal/base/admission"
)

const (
	// The tokens in use may take one part in tokenShare of the memory budget, beside it, but are never limited to fewer than minTokens.
	tokenShare = 32
	tokenBytes = 512
	minTokens  = 1 << 14
)

// tokenCache holds the tokens in use. A token that it does not hold is valid only while it is young, so
// it keeps each until that has been idle for tokenIdle. One user may fill it. When it is full, a new token
// replaces one of a user who has more, or else is left out: a user's tokens never displace each other.
type tokenCache struct {
	limit int
	log   *limitLog

	mu     sync.Mutex
	all    map[string]*list.Element // at most limit
	byUser map[string]*list.List    // of *cachedToken, the most recently used last; none is empty
	counts fair.Table[string]
}

type cachedToken struct {
	session
	text string
	used time.Time
}

func newTokenCache(b *budget, log *limitLog) *tokenCache {
	return &tokenCache{limit: int(min(max(b.limit/tokenShare/tokenBytes, minTokens), 1<<30)), log: log, all: map[string]*list.Element{}, byUser: map[string]*list.List{}}
}

// add notes a valid token.
func (c *tokenCache) add(token string, s session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.all[token]; old != nil {
		c.remove(old)
	}
	if c.expire(); len(c.all) >= c.limit && !c.displace(s.user) {
		c.log.refuse(tokenLimit)
		return
	}
	if c.byUser[s.user] == nil {
		c.byUser[s.user] = list.New()
	}
	c.all[token] = c.byUser[s.user].PushBack(&cachedToken{s, token, time.Now()})
	c.counts.Add(s.user, 1)
}

// use returns what a token stands for, and keeps it for another tokenIdle.
func (c *tokenCache) use(token string) (session, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.all[token]
	if e == nil || isIdle(e) {
		return session{}, false
	}
	t := e.Value.(*cachedToken)
	t.used = time.Now()
	c.byUser[t.user].MoveToBack(e)
	return t.session, true
}

// endAll makes the tokens invalid, as disabling authentication does in etcd. They stay in the cache,
// because an unknown token that is young enough would be accepted again. The
// replicas also end the tokens of all other gateways.
func (c *tokenCache) endAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.all {
		e.Value.(*cachedToken).ended = true
	}
}

func isIdle(e *list.Element) bool { return time.Since(e.Value.(*cachedToken).used) > tokenIdle }

func (c *tokenCache) expire() {
	for _, tokens := range c.byUser {
		for tokens.Len() > 0 && isIdle(tokens.Front()) {
			c.remove(tokens.Front())
		}
	}
}

// displace makes room for a user's token, if another user must give way.
func (c *tokenCache) displace(user string) bool {
	victim, ok := c.counts.Victim(user, 1)
	if ok {
		c.remove(c.byUser[victim].Front())
		c.log.evict(tokenLimit)
	}
	return ok
}

func (c *tokenCache) remove(e *list.Element) {
	t := e.Value.(*cachedToken)
	delete(c.all, t.text)
	c.counts.Add(t.user, -1)
	tokens := c.byUser[t.user]
	if tokens.Remove(e); tokens.Len() == 0 {
		delete(c.byUser, t.user)
	}
}
