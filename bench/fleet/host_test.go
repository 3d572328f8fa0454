package fleet

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// scripted is a store whose lease and watch end when the test says so. Version 0 ends the watch.
type scripted struct {
	store
	expire   chan struct{}
	versions chan int64
}

func (scripted) grant(context.Context) (int64, error)             { return 7, nil }
func (scripted) put(context.Context, string, []byte, int64) error { return nil }

func (scripted) list(context.Context, string) ([]entry, int64, error) {
	return []entry{{version: 3}}, 9, nil
}

func (s scripted) keep(ctx context.Context, _ int64) error {
	select {
	case <-s.expire:
	case <-ctx.Done():
	}
	return errors.New("expired")
}

func (s scripted) watch(ctx context.Context, _ int64, seen func(int64)) error {
	for {
		select {
		case version := <-s.versions:
			if version == 0 {
				return errors.New("ended")
			}
			seen(version)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestHostCountsEachLossAndComesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := scripted{expire: make(chan struct{}), versions: make(chan int64)}
		h := &host{store: s}
		go h.run(t.Context())
		expect := func(joined bool, want Losses) {
			t.Helper()
			synctest.Wait()
			if got := h.snapshot(); got.Joined() != joined || got.Losses != want {
				t.Fatalf("the state is %+v, want joined %t and %+v", got, joined, want)
			}
		}
		s.versions <- 4
		expect(true, Losses{})
		s.versions <- 6 // skipped
		s.versions <- 6 // repeated
		expect(true, Losses{Events: 2})
		s.expire <- struct{}{}
		s.versions <- 0
		expect(false, Losses{Leases: 1, Watches: 1, Events: 2})
		<-time.After(minPause)
		expect(true, Losses{Leases: 1, Watches: 1, Events: 2})
	})
}
