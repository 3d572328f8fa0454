package node

import (
	"testing"
	"time"
)

func TestOneSlowSyncIsNoStall(t *testing.T) {
	var s stallDetector
	now := time.Now()
	if s.slowSync(now, time.Second) || s.slowSync(now.Add(time.Minute), time.Second) {
		t.Error("an isolated slow sync counts as a stall")
	}
	if !s.slowSync(now.Add(time.Minute+10*time.Second), 9*time.Second) {
		t.Error("two slow syncs in a row do not count as a stall")
	}
}
