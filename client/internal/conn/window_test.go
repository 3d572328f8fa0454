package conn

import (
	"fmt"
	"testing"
	"time"
)

func TestKeyspacesShareAWindowThatRenewalsPass(t *testing.T) {
	r := testLoop(t).r
	sends := func(b Binding) int {
		l := newLoop(r.Bind(b))
		l.start(&Call{Op: []byte("op"), deadline: 1000})
		l.flush(l.core)
		return len(l.eff.Sends)
	}
	requests := 0
	for i := range 300 {
		requests += sends(Binding{Keyspace: fmt.Sprint("k", i), Bulk: i%3 == 0})
	}
	if renewals := sends(Binding{Keyspace: "k0", KeepAlives: TimedKeepAlives}); requests != 256 || renewals != 1 {
		t.Errorf("%d writes and %d renewals were sent", requests, renewals)
	}
}

func TestRenewalsPassTheWritesThatLinger(t *testing.T) {
	r := testLoop(t).r
	writes, renewals := newLoop(r.first), newLoop(r.Bind(Binding{Keyspace: "k", KeepAlives: TimedKeepAlives}))
	r.loops = []*loop{writes, renewals}
	r.batcher.answer(time.Now().Add(time.Hour), 64, 0)
	for _, l := range r.loops {
		l.start(&Call{Op: []byte("op"), deadline: 1000})
		l.schedule()
		l.unflushed = true
	}
	if linger := r.flush(); linger == 0 || writes.core.InFlight() != 0 || renewals.core.InFlight() != 1 {
		t.Errorf("the batcher waits %v, and %d writes and %d renewals were sent", linger, writes.core.InFlight(), renewals.core.InFlight())
	}
}
