package client

import (
	"context"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
)

// Progress lets the caller of [Client.FollowOf] ask how far the keyspace has come. Replicas send
// nothing for a write that a watch does not select, so without a request a quiet watch learns of
// later revisions only every five seconds and after a compaction.
//
// The zero value is ready for concurrent use. It serves one call of FollowOf at a time.
type Progress struct {
	mu      sync.Mutex
	sub     *conn.Subscription // nil while the watch polls, and so learns of every revision anyway
	wanted  int64
	pending bool // a request came while sub was nil
}

// Request has the watch ask the replicas for their revision now, and again until it has passed the
// given one, which may be 0. If it learns of a later revision, its yield is called with that.
// Request does not wait.
func (p *Progress) Request(revision int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted, p.pending = max(p.wanted, revision), p.sub == nil
	if p.sub != nil {
		p.sub.Reach(revision)
	}
}

// attach passes requests to a subscription until detach is called. p may be nil.
func (p *Progress) attach(sub *conn.Subscription) (detach func()) {
	if p == nil {
		return func() {}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sub = sub; p.pending || p.wanted > 0 {
		p.pending = false
		sub.Reach(p.wanted)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.sub = nil
	}
}

// progressPause is the shortest time between two requests of a watch that reports the changes of other keys.
const progressPause = 100 * time.Millisecond

// requestOnRise requests progress whenever the keyspace's revision has risen, until ctx ends.
func (p *Progress) requestOnRise(ctx context.Context, s *conn.Keyspace) {
	for reached := int64(0); ; {
		if revision, err := s.Beyond(ctx, reached, s.Rollbacks()); err == nil { // the watch itself reports errors
			reached = revision
			p.Request(reached)
		}
		if !s.Router.Pause(ctx, progressPause) {
			return
		}
	}
}
