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
		if got := b.linger(now, x.queued, x.pending, shardLoad{}); got != x.want || b.linger(now.Add(got), x.queued, x.pending, shardLoad{}) != 0 {
			t.Errorf("%+v: lingers for %v, or again after that", x, got)
		}
	}
}

func TestShardsLingerLongerOnlyIfAllAreOverloaded(t *testing.T) {
	const ms = time.Millisecond
	type shard struct {
		usual, least time.Duration
		full         bool
	}
	loaded, stalled := shard{usual: 70 * ms, least: 10 * ms}, shard{usual: 5000 * ms, least: 10 * ms}
	idle, distant := shard{usual: 10 * ms, least: 10 * ms}, shard{usual: 410 * ms, least: 400 * ms}
	for name, c := range map[string]struct {
		shards          []shard
		queued, pending int
		want            time.Duration
	}{
		"all overloaded":   {[]shard{loaded, stalled}, 600, 1000, 120 * ms},
		"all stalled":      {[]shard{stalled, stalled}, 600, 1000, maxOverloadLinger},
		"few callers":      {[]shard{loaded, loaded}, 1, 8, 8 * ms},
		"one caller":       {[]shard{loaded, loaded}, 1, 1, 0},
		"callers are back": {[]shard{loaded, loaded}, 900, 1000, 0},
		"one stalled":      {[]shard{idle, stalled}, 100, 1000, maxShardLinger},
		"one distant":      {[]shard{distant, idle}, 100, 1000, maxShardLinger},
		"all distant":      {[]shard{distant, distant}, 100, 1000, maxShardLinger},
		"one shard":        {[]shard{loaded}, 100, 1000, maxShardLinger},
		"a full request":   {[]shard{{70 * ms, 10 * ms, true}, loaded}, 600, 1000, 0},
	} {
		var load shardLoad
		for _, s := range c.shards {
			load.add(s.usual, s.least, s.full)
		}
		if got := new(shardBatcher).linger(time.Unix(1, 0), c.queued, c.pending, load); got != c.want {
			t.Errorf("%s: writes linger for %v, want %v", name, got, c.want)
		}
	}
}

func TestWritesDoNotLingerLongForCallersThatHaveLeft(t *testing.T) {
	now, load := time.Unix(1, 0), shardLoad{shards: 2, usual: time.Second}
	var b shardBatcher
	b.linger(now, 100, 1000, load)
	if got := b.linger(now, 100, 100, load); got != maxShardLinger {
		t.Errorf("with nothing in flight, writes linger for %v", got)
	}
}

func TestWritesLingerForTheCallersOfTheLastAnswer(t *testing.T) {
	now, load := time.Unix(1, 0), shardLoad{shards: 4, usual: time.Second}
	var b shardBatcher
	for range 10 {
		now = now.Add(Tick)
		b.linger(now, 750, 1000, load)
	}
	if got := b.linger(now.Add(Tick), 750, 750, load); got != maxShardLinger-Tick {
		t.Errorf("after the last answer, writes linger for %v", got)
	}
	if got := b.linger(now.Add(maxShardLinger), 750, 750, load); got != 0 {
		t.Errorf("its callers have not returned, and writes linger for another %v", got)
	}
}

func TestOverloadLingerKeepsItsBounds(t *testing.T) {
	start, load := time.Unix(1, 0), shardLoad{shards: 4, usual: time.Second}
	var b shardBatcher
	for waited := time.Duration(0); waited < maxOverloadLinger; waited += Tick {
		if got := b.linger(start.Add(waited), 100, 1000, load); got != maxOverloadLinger-waited {
			t.Fatalf("after %v, a small batch lingers for another %v", waited, got)
		}
	}
	if got := b.linger(start.Add(maxOverloadLinger), 100, 100, load); got != 0 {
		t.Errorf("a late last answer extends the limit by %v", got)
	}
}
