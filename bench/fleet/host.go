package fleet

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// State is what a host knows of itself.
type State struct {
	Name     string
	Lease    int64 // that holds its key; 0 while it has none
	Watching bool
	JoinedAt time.Time // when it first had both
	Version  int64     // of the newest change that it has seen
	SeenAt   time.Time // when it saw that
	Failure  string    // the newest error
	Loss     string    // the cause of the newest loss
	Losses
}

// Joined reports whether the host now has its lease and its watch.
func (s State) Joined() bool { return s.Lease != 0 && s.Watching }

// Losses counts what a host has lost since its start.
type Losses struct {
	Leases, Watches int
	Events          int // that were skipped, repeated or out of order
}

// host is one agent.
type host struct {
	store store

	mu    sync.Mutex
	state State
}

func (h *host) update(change func(*State)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change(&h.state)
	if h.state.Joined() && h.state.JoinedAt.IsZero() {
		h.state.JoinedAt = time.Now()
	}
}

func (h *host) snapshot() State {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state
}

// run holds a lease and a watch until ctx ends. The watch begins once the host has registered.
func (h *host) run(ctx context.Context) {
	registered := sync.OnceFunc(func() {
		go func() { _ = h.retry(ctx, h.watch) }() // it fails until ctx ends
	})
	_ = h.retry(ctx, func(ctx context.Context) error { return h.holdLease(ctx, registered) }) // likewise
}

// The back-off between a host's attempts. Half of each pause is random.
const minPause, maxPause = 100 * time.Millisecond, 5 * time.Second

// retry calls try until it succeeds. If ctx ends first, it returns the last error.
func (h *host) retry(ctx context.Context, try func(context.Context) error) error {
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		err := try(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		h.update(func(s *State) { s.Failure = err.Error() })
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause/2 + rand.N(pause/2)):
		}
	}
}

// holdLease registers the host under a new lease, and returns why that has ended.
func (h *host) holdLease(ctx context.Context, registered func()) error {
	lease, err := h.store.grant(ctx)
	if err != nil {
		return err
	}
	alive, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { end(h.store.keep(alive, lease)) }()
	key := hostPrefix + h.snapshot().Name
	if err := h.retry(alive, func(ctx context.Context) error { return h.store.put(ctx, key, randomValue(), lease) }); err != nil {
		return context.Cause(alive)
	}
	h.update(func(s *State) { s.Lease = lease })
	registered()
	<-alive.Done()
	err = context.Cause(alive)
	h.update(func(s *State) { s.Lease, s.Leases, s.Loss = 0, s.Leases+1, "lease: "+err.Error() })
	return err
}

// watch lists the shared prefix and follows it, and returns why that has ended.
func (h *host) watch(ctx context.Context) error {
	version, revision, err := sharedVersion(ctx, h.store)
	if err != nil {
		return err
	}
	h.update(func(s *State) { s.Watching, s.Version, s.SeenAt = true, version, time.Now() })
	err = h.store.watch(ctx, revision+1, func(version int64) {
		h.update(func(s *State) {
			if version != s.Version+1 {
				s.Events, s.Loss = s.Events+1, fmt.Sprintf("event: version %d followed version %d", version, s.Version)
			}
			s.Version, s.SeenAt = version, time.Now()
		})
	})
	h.update(func(s *State) { s.Watching, s.Watches, s.Loss = false, s.Watches+1, fmt.Sprint("watch: ", err) })
	return err
}

func randomValue() []byte {
	value := make([]byte, valueBytes)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	return value
}

// request puts or gets the host's own key.
func (h *host) request(ctx context.Context, put bool) error {
	key := hostPrefix + h.snapshot().Name
	if put {
		return h.store.put(ctx, key, randomValue(), 0)
	}
	value, err := h.store.get(ctx, key)
	if err == nil && len(value) != valueBytes {
		err = errors.New("the value of " + key + " is wrong")
	}
	return err
}
