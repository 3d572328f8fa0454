package conn

import (
	"testing"
	"time"
)

func TestShardBatcher(t *testing.T) {
	now := time.Unix(1, 0)
	for _, x := range []struct {
		queued, pending int
		want            time.Duration
	}{{1, 1, 0}, {0, 9, 0}, {1, 10, time.Millisecond}, {16, 1000, maxShardLinger}, {224, 256, 0}, {512, 1024, 0}} {
		var b shardBatcher
		if got := b.linger(now, x.queued, x.pending); got != x.want || b.linger(now.Add(got), x.queued, x.pending) != 0 {
			t.Errorf("%+v: lingers for %v, or again after that", x, got)
		}
	}
}
