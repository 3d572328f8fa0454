package conn

import (
	"context"
	"math"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/advice"
)

// news is how far the keyspace has come, for all who wait at once: one call asks for them.
type news struct {
	mu       sync.Mutex
	waiting  int
	stop     context.CancelFunc // of listen, while somebody waits
	revision int64
	rose     chan struct{} // closed when revision rises or err is set
	err      error         // why the last question failed, for those who waited for it

	rollbacks atomic.Uint64 // see ErrRolledBack
}

// Beyond waits until f+1 replicas say that the revision is above after, and returns it. It
// fails if the keyspace has been rolled back since Rollbacks returned rollbacks.
func (s *Keyspace) Beyond(ctx context.Context, after int64, rollbacks uint64) (revision int64, err error) {
	defer s.Listen()()
	for {
		s.news.mu.Lock()
		revision, rose := s.news.revision, s.news.rose
		s.news.mu.Unlock()
		if err := s.RolledBack(rollbacks); err != nil {
			return 0, err
		}
		if revision > after {
			return revision, nil
		}
		select {
		case <-rose:
			s.news.mu.Lock()
			err := s.news.err
			s.news.mu.Unlock()
			if err != nil {
				return 0, err
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-s.Router.stop:
			return 0, ErrClosed
		}
	}
}

// Listen has the client listen until release.
func (s *Keyspace) Listen() (release func()) {
	n := &s.news
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting++; n.waiting == 1 {
		s.startListening()
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.waiting--; n.waiting == 0 {
			n.stop()
		}
	}
}

// startListening needs news.mu.
func (s *Keyspace) startListening() {
	ctx, cancel := context.WithCancel(context.Background())
	s.news.stop, s.news.rose = cancel, make(chan struct{})
	go s.listen(ctx)
}

// listen asks for news again and again. A call of before that ends late may end the
// first question.
func (s *Keyspace) listen(ctx context.Context) {
	n := &s.news
	for {
		n.mu.Lock()
		after := uint64(n.revision)
		n.mu.Unlock()
		k := &Call{watch: &after, deadline: math.MaxInt64, done: make(chan Outcome, 1)}
		if !s.hand(k) {
			return
		}
		select {
		case out := <-k.done:
			if out.Err == nil {
				s.Fresh.Agreed(s.Fresh.Mark(), out.Version, false)
			}
			n.mu.Lock()
			if ctx.Err() == nil && out.Err != error(errWatchReplaced) {
				n.revision, n.err = max(n.revision, int64(out.Version)), out.Err
				close(n.rose)
				n.rose = make(chan struct{})
			}
			n.mu.Unlock()
			if out.Err != nil && !s.Router.Rest(ctx) {
				return
			}
		case <-ctx.Done():
			s.hand(&Call{watch: &after, leave: true, deadline: math.MaxInt64, done: make(chan Outcome, 1)})
			return
		}
	}
}

// rollBack forgets the keyspace's revision, and fails those who wait for a later one.
func (s *Keyspace) rollBack() {
	n := &s.news
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rollbacks.Add(1)
	if n.revision = 0; n.waiting > 0 {
		n.stop()
		close(n.rose)
		s.startListening()
	}
}

// Rollbacks counts how often the keyspace's group was recovered from an older state.
func (s *Keyspace) Rollbacks() uint64 { return s.news.rollbacks.Load() }

// RolledBack returns an error if the count of rollbacks is no longer the given one.
func (s *Keyspace) RolledBack(since uint64) error {
	if s.Rollbacks() == since {
		return nil
	}
	return advice.Refuse("read the keys again, and start a new watch", "%w", ErrRolledBack)
}
