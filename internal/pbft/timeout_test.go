package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestNewBaseTimeoutKeepsTheBackOff(t *testing.T) {
	r := newReplica(Options{Config: &message.Config{Members: make([]auth.PublicKey, 4), Params: message.Defaults()}, Counter: 1})
	set := func(base, want message.Ticks) {
		t.Helper()
		if r.SetViewTimeout(base); r.monitor.timeout != want {
			t.Errorf("with a base of %d the timeout is %d, want %d", base, r.monitor.timeout, want)
		}
	}
	set(100, 100)
	set(60, 60)
	r.monitor.viewLeft(r.now, message.ReasonTimeout)
	set(50, 120)
	set(200, 200)
}

func TestAPausedReplicaJoinsAViewChangeWithItsTimeout(t *testing.T) {
	const base, resumed = 50, 1000
	for _, c := range []struct{ pause, joined, want message.Ticks }{
		{4 * base, resumed + 1, base},
		{4 * base, resumed + base/2, 2 * base}, // as an idle replica does after a relay
		{1, resumed + 1, 2 * base},
	} {
		m := newPrimaryMonitor(&message.Params{ViewTimeout: base, ViewMax: 100 * base}, 4)
		m.discount(resumed, c.pause, 0, false)
		if m.viewLeft(c.joined, message.ReasonJoin); m.timeout != c.want {
			t.Errorf("%+v: the timeout is %d", c, m.timeout)
		}
	}
}
