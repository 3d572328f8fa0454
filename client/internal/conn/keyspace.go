package conn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// Keyspace is one session with the group that owns a keyspace. Its methods may be called
// by any number of goroutines at once.
type Keyspace struct {
	Router *Router
	Name   []byte
	Fresh  Freshness

	bulk       bool // see Binding
	keepAlives KeepAlives

	// What the callers have learned about the store, and share for as long as the session lasts.
	Limits    atomic.Pointer[kv.Limits] // last read; nil: none
	LastGrant atomic.Pointer[Grant]     // nil: none

	path *route.Path // guarded by Router.routing
	loop *loop       // likewise; nil before the first call

	members  atomic.Pointer[Members] // see Members
	resolved atomic.Uint64           // the router's generation when members was stored

	news  news
	owner ownerCheck
	quota reachedQuota

	agreed  atomic.Uint64 // reads that a quorum answered alike
	ordered atomic.Uint64 // reads for which it took the order

	// Guarded by Router.mu.
	queue     []*Call // handed in, not yet taken by run
	left      []*Call // cancelled, likewise
	scheduled bool    // it is in Router.ready
	used      time.Time
}

// Grant is a lease, and the time until which it is certain to last.
type Grant struct {
	ID    int64
	Until time.Time
}

// Call is one operation on its way. It is used once.
type Call struct {
	Op       []byte
	Read     bool // writes nothing: need not be ordered
	MayWrite bool // of a read: the client cannot check that it writes nothing
	Page     bool // of a read: its result may be long
	Short    bool // of a read: its result is known to be short
	Exact    bool // of a read: at one version
	Indexed  bool // of a read: see session.IndexedRead
	Query    bool // of a read: see session.IndexedQuery
	Yields   bool // of a read: see session.Read.Yields; it then fails with ErrBlocked
	Checked  bool // against the limits of the store

	// FanOut says that the caller makes other calls beside this one. After many answers, the batcher holds
	// new calls back until about as many have arrived, because it expects the callers to return. One caller that has
	// made them all would wait in vain, so it expects no return for such a call.
	FanOut bool

	// MaxAge, if positive, makes a get or a range a stale read; see session.Read.Stale.
	MaxAge time.Duration
	began  session.Instant // of such a read

	// Horizon, unless zero, makes a Page continue the read that gave it. A call that is done
	// has the one for the next page here.
	Horizon session.Horizon

	// Transient marks an ordered call that leaves nothing behind. Effect, if set, tells from the
	// result of any other whether it has changed something. Without them, every result is a change.
	Transient bool
	Effect    func(result []byte) outcome.Effect
	request   outcome.Request

	locate    bool // only wait until the route is checked
	reach     bool // only wait until the members could be sent a read directly
	leave     bool // only end the call that waits
	again     bool // sent anew after its session had expired
	left      bool // cancelled: nobody waits for it
	expired   bool // it was cancelled by its context's deadline
	deadline  message.Ticks
	limit     message.Ticks // up to which deadline moves while the call waits behind others; 0: it stays
	started   message.Ticks // when it entered a core
	startedAt time.Time     // likewise
	stalled   time.Duration // the total of Router.stalls when it got its deadline
	watch     *uint64       // not nil: wait until the keyspace is beyond this version
	denial    *Error        // why it lost its permission
	token     uint64        // in a core
	done      chan Outcome
}

// Outcome ends a call.
type Outcome struct {
	Result  []byte
	Read    bool // not ordered: the result is of machine.Reader
	Version uint64
	Err     error

	overQuota bool
	shared    bool // other calls have the same Result
}

// own gives the caller its own copy of a shared result, if it has the memory for one.
func (out Outcome) own(ctx context.Context) Outcome {
	if !out.shared {
		return out
	}
	held := memory.NewHold(ctx)
	defer held.Release()
	if err := held.Set(len(out.Result)); err != nil {
		return Outcome{Err: err}
	}
	out.Result, out.shared = slices.Clone(out.Result), false
	return out
}

func checkKeyspace(name []byte) error {
	if len(name) > message.MaxKeyspace {
		return advice.Refuse("give a shorter one", "the keyspace name has %d bytes; it must have 1 to %d", len(name), message.MaxKeyspace)
	}
	return nil
}

// Check returns an error if the trust age has passed, or the keyspace's name is too long.
func (s *Keyspace) Check() error {
	if err := s.Router.trust.check(); err != nil {
		return err
	}
	return checkKeyspace(s.Name)
}

// Do hands a call to the loop and waits for its end.
func (s *Keyspace) Do(ctx context.Context, k *Call) Outcome {
	if !k.Checked && len(k.Op) > message.MaxOperation {
		return Outcome{Err: notDone("split it", fmt.Sprintf("the operation has %d bytes; the limit is %d", len(k.Op), message.MaxOperation))}
	}
	if err := s.send(ctx, k); err != nil {
		return Outcome{Err: err}
	}
	select {
	case out := <-k.done:
		return k.record(ctx, s.nameQuota(ctx, out))
	case <-ctx.Done():
	}
	s.giveUp(ctx, k)
	return k.record(ctx, <-k.done)
}

// DoAll is Do for calls that are Checked. The loop gets them at once, so they share requests.
func (s *Keyspace) DoAll(ctx context.Context, calls []*Call) []Outcome {
	if err := s.send(ctx, calls...); err != nil {
		return slices.Repeat([]Outcome{{Err: err}}, len(calls))
	}
	outcomes, ended := make([]Outcome, len(calls)), ctx.Done()
	for i, k := range calls {
		select {
		case outcomes[i] = <-k.done:
		case <-ended:
			s.giveUp(ctx, calls[i:]...)
			outcomes[i], ended = <-k.done, nil
		}
		outcomes[i] = k.record(ctx, s.nameQuota(ctx, outcomes[i]))
	}
	return outcomes
}

// giveUp has the loop end calls whose context is done, because only it knows whether they were sent.
func (s *Keyspace) giveUp(ctx context.Context, calls ...*Call) {
	expired := errors.Is(ctx.Err(), context.DeadlineExceeded)
	if expired && s.Router.stalls.totalAfter(Tick) == calls[0].stalled {
		// The core keeps the deadline, because its clock gets there within a tick. That round must not wait for a probe.
		time.AfterFunc(Tick, func() { tell(s.Router.wake) })
		return
	}
	s.Router.mu.Lock()
	defer s.Router.mu.Unlock()
	for _, k := range calls {
		k.expired = expired
	}
	s.left = append(s.left, calls...)
	s.schedule()
}

// hand gives calls to the loop, unless the client is closed.
func (s *Keyspace) hand(calls ...*Call) bool {
	s.Router.mu.Lock()
	defer s.Router.mu.Unlock()
	if s.Router.closed {
		return false
	}
	if err := checkKeyspace(s.Name); err != nil {
		for _, k := range calls {
			k.done <- Outcome{Err: err}
		}
		return true
	}
	s.queue = append(s.queue, calls...)
	s.schedule()
	return true
}

// schedule has the router run this keyspace's loop. The caller holds mu.
func (s *Keyspace) schedule() {
	if !s.scheduled {
		s.scheduled, s.Router.ready = true, append(s.Router.ready, s)
	}
	tell(s.Router.wake)
}

// Reads counts the reads that a quorum answered alike, and those that had to be ordered.
func (s *Keyspace) Reads() (agreed, ordered uint64) { return s.agreed.Load(), s.ordered.Load() }
