package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/auth"
)

func TestNewBaseTimeoutKeepsTheBackOff(t *testing.T) {
	r := newReplica(Options{Config: &Config{Members: make([]auth.PublicKey, 4), Params: Defaults()}, Counter: 1})
	set := func(base, want Ticks) {
		t.Helper()
		if r.SetViewTimeout(base); r.monitor.timeout != want {
			t.Errorf("with a base of %d the timeout is %d, want %d", base, r.monitor.timeout, want)
		}
	}
	set(100, 100)
	set(60, 60)
	r.monitor.viewLeft(ReasonTimeout)
	set(50, 120)
	set(200, 200)
}
