package backup

import (
	"testing"
	"time"
)

func TestBackupWaitsOnlyForMovesThatAdvance(t *testing.T) {
	var w moveWatch
	began := time.Now()
	for second, c := range []struct {
		progress uint64
		stalled  bool
	}{{0, false}, {0, false}, {5, false}, {4, false}, {5, true}, {6, false}} {
		if got := w.stalled(c.progress, began.Add(time.Duration(second)*time.Second), time.Second); got != c.stalled {
			t.Errorf("after %d s, the move has stalled: %t", second, got)
		}
	}
}
