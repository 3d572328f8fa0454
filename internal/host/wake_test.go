package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestHostSleepsUntilItsIdleCheckpoint(t *testing.T) {
	for version, want := range map[int]message.Ticks{protocol.Oldest: 1, 2: 1, protocol.Newest: message.Defaults().Quiet} {
		l := newLoneAt(t, version)
		l.done(l.request(1, 1, 0, "a"), "a")
		l.done(l.request(1, 2, 0, "b"), "ab")
		if got := l.host.BeginDue(); !l.host.Wakes() || got != want {
			t.Errorf("protocol %d: wakes: %t, in %d ticks, want %d", version, l.host.Wakes(), got, want)
		}
		l.host.serving.queue = []fetch{{}}
		if got := l.host.BeginDue(); got != 1 {
			t.Errorf("protocol %d: a fetch waits for tokens, and the next round is due in %d ticks", version, got)
		}
	}
}
