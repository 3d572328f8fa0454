package conn

import (
	"fmt"
	"testing"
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
