package conn

import (
	"testing"
	"time"
)

func TestBatcher(t *testing.T) {
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		name                      string
		answered, arrived, queued int
		elapsed, want             time.Duration
	}{
		{"an idle client sends at once", 0, 1, 1, 0, 0},
		{"nobody waits for a single caller", 1, 0, 5, 0, 0},
		{"few callers get a short linger", 4, 2, 2, 0, 4 * lingerPerCall},
		{"the linger is capped", 64, 47, 47, time.Millisecond, maxLinger - time.Millisecond},
		{"three quarters have returned", 64, 48, 48, 0, 0},
		{"the linger is over", 64, 1, 1, maxLinger, 0},
		{"the batch is full", 1000, 1, fullBatch, 0, 0},
	} {
		var b batcher
		b.answered(start, c.answered)
		b.arrived(c.arrived)
		if got := b.linger(start.Add(c.elapsed), c.queued); got != c.want {
			t.Errorf("%s: lingers %v, want %v", c.name, got, c.want)
		}
	}
}

func TestBatcherDoesNotExtendTheLinger(t *testing.T) {
	start := time.Unix(1000, 0)
	var b batcher
	b.answered(start, 64)
	b.answered(start.Add(maxLinger-1), 64)
	end := start.Add(maxLinger)
	if got := b.linger(end, 1); got != 0 {
		t.Errorf("a second answer adds %v", got)
	}
	b.answered(end, 1)
	if got := b.linger(end, 1); got != 0 {
		t.Errorf("callers that never returned delay the next one by %v", got)
	}
}
