package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Replicas that restart together during a view change can exchange their messages before their clocks first tick.
func TestNewViewIsTimedFromTheFirstTick(t *testing.T) {
	const view, timeout = 4, 50
	for _, began := range []message.Ticks{0, 1, 1000} {
		v := newViewChange(&message.Params{}, 4, 1)
		for author := 1; author < 4; author++ {
			v.latest[author] = &change{ViewChange: &message.ViewChange{View: view}, author: author}
		}
		v.startTimer(view, began, func(*change) bool { return true })
		if v.timedOut(began, timeout) || v.timedOut(began+timeout-1, timeout) || !v.timedOut(began+timeout, timeout) {
			t.Errorf("a wait that began at tick %d does not end %d ticks later", began, timeout)
		}
	}
}
