package gateway

import (
	"maps"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func enterPipe(table *connectionTable, host string) *connection {
	c, _ := net.Pipe()
	return table.enter(c, host)
}

func TestShedClosesTheLargestFirst(t *testing.T) {
	for target, left := range map[int64]int{9 << 20: 5, 8 << 20: 4, 4 << 20: 4, 1 << 20: 3, 0: 0} {
		table := newConnectionTable(Options{})
		for _, held := range []int64{100, 5 << 20, 0, 3 << 20, 100} {
			enterPipe(table, "a").memory.add(held)
		}
		table.shed(target)
		if got, used := table.connections(), table.budget.used.Load(); got != left || used > target {
			t.Errorf("target %d: %d connections hold %d bytes, want %d connections", target, got, used, left)
		}
	}
}

func TestOverloadClosesConnectionsOnlyAfterTheTimeoutOfCalls(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	t.Cleanup(cluster.Close)
	for timeout, grace := range map[time.Duration]time.Duration{time.Second: 10 * time.Second, Timeout: 10 * time.Second, time.Minute: 63 * time.Second} {
		o := cluster.Options
		o.Timeout = timeout
		c := testcluster.Connect(t, o)
		synctest.Test(t, func(t *testing.T) {
			p, err := newProcess(Options{Client: c, MaxMemory: 32 << 20})
			must(t, err)
			defer p.enforce()()
			near, far := net.Pipe()
			p.table.enter(near, "a").memory.add(20 << 20)
			began := time.Now()
			must(t, far.SetReadDeadline(began.Add(2*grace)))
			if _, err := far.Read(make([]byte, 1)); time.Since(began) != grace+connectionTick {
				t.Errorf("with a timeout of %v: %v after %v, want a close just after %v", timeout, err, time.Since(began), grace)
			}
		})
	}
}

func countsByHost(table *connectionTable) map[string]int {
	counts := map[string]int{}
	for c := range table.open {
		counts[c.host] = table.byHost.Of(c.host)
	}
	return counts
}

func TestHostsShareConnections(t *testing.T) {
	for hostLimit, each := range map[int]int{0: 4, 3: 3} {
		table := newConnectionTable(Options{MaxConnections: 12, MaxClientConnections: hostLimit})
		for _, host := range []string{"a", "b", "c", "a"} {
			for range 20 {
				enterPipe(table, host)
			}
		}
		if want := map[string]int{"a": each, "b": each, "c": each}; !maps.Equal(countsByHost(table), want) {
			t.Errorf("limit %d per host: got %v, want %v", hostLimit, countsByHost(table), want)
		}
	}
}

// FuzzStreamMeter checks that the reservation does not depend on how reads split the bytes.
func FuzzStreamMeter(f *testing.F) {
	f.Add([]byte("\x00\x00\x01\x01\x04\x00\x00\x00\x01h\x00\x00\x02\x00\x00\x00\x00\x00\x01ab"), uint8(3))
	f.Fuzz(func(t *testing.T, frames []byte, step uint8) {
		input := append(make([]byte, clientPrefaceSize), frames...)
		reserved := func(size int) int64 {
			m := newStreamMeter(&reservation{parent: newBudget(1)}, &reservation{parent: new(byteCount)})
			for part := range slices.Chunk(input, size) {
				m.received(part)
			}
			return m.memory.size()
		}
		allocs.Check(t, len(input), allocs.Default, func() { reserved(len(input)) })
		if whole, split := reserved(len(input)), reserved(int(step)+1); whole != split || whole < 0 {
			t.Errorf("%d bytes reserved at once, %d in parts", whole, split)
		}
	})
}

func TestAnIdleConnectionMakesRoomBeforeAnyOther(t *testing.T) {
	table := newConnectionTable(Options{MaxConnections: 4})
	idle := enterPipe(table, "small")
	for range 3 {
		enterPipe(table, "large").beginCall()
	}
	table.ticks.Add(idleTicks)
	if enterPipe(table, "new").beginCall(); !idle.memory.ended() || table.byHost.Of("large") != 3 {
		t.Errorf("after the first newcomer, the hosts have %v", countsByHost(table))
	}
	enterPipe(table, "small").beginCall()
	table.ticks.Add(idleTicks)
	for _, host := range []string{"large", "small", "new"} { // whoever has lost a connection cannot take it back
		if enterPipe(table, host) != nil {
			t.Errorf("%s displaces a busy connection: %v", host, countsByHost(table))
		}
	}
	if refused, evicted := table.refused[connectionLimit].Load(), table.evicted[connectionLimit].Load(); refused != 0 || evicted != 2 {
		t.Errorf("%d refusals and %d evictions are counted", refused, evicted)
	}
}

// Whatever a watch takes, those that are admitted never cause the overload at which connections are closed.
func TestConnectionsAndWatchesStopShortOfAnOverload(t *testing.T) {
	const memory, assured = 16 << 20, 16 << 20 / 2 / watchingBytes
	for _, watch := range []int64{0, streamBytes, streamBytes + jsonWindow} {
		for _, together := range []int{1, 1000} {
			table, watches := newConnectionTable(Options{MaxMemory: memory}), 0
			for range 1000 / together {
				var entered []*connection
				for range together {
					if c := enterPipe(table, "a"); c != nil {
						entered = append(entered, c)
					}
				}
				for _, c := range entered {
					if c.admitWatch(watch) == nil {
						c.memory.add(watch)
						watches++
					}
				}
			}
			if table.budget.overloaded() || table.connections() < assured || together == 1 && watches < assured {
				t.Errorf("%d connections with %d watches of %d bytes hold %d bytes", table.connections(), watches, watch, table.budget.used.Load())
			}
			table.shed(0)
		}
	}
}

func TestSmallBudgetServesThePromisedConnections(t *testing.T) {
	for name, c := range map[string]struct {
		o     Options
		watch int64
		want  int
	}{
		"an explicit limit":        {Options{MaxMemory: 256 << 20, MaxConnections: 4096}, 2 << 10, 4096},
		"half of the budget":       {Options{MaxMemory: 64 << 20}, 0, 1024},
		"half of it, with watches": {Options{MaxMemory: 96 << 20}, streamBytes, 1024},
	} {
		table := newConnectionTable(c.o)
		table.descriptors = fdlimit.NewBudget(func() int { return 1 << 16 }).Account(nil)
		var served []*connection
		for range c.want + 10 {
			if x := enterPipe(table, "a"); x != nil && x.admitWatch(c.watch) == nil {
				x.memory.add(c.watch)
				served = append(served, x)
			}
		}
		if len(served) != c.want {
			t.Errorf("%s: %d connections are served, want %d", name, len(served), c.want)
		}
		if served[0].memory.add(4 << 20); table.budget.overloaded() {
			t.Errorf("%s: the connections leave no room for a call", name)
		}
		if table.shed(0); table.connections() != 0 || table.budget.used.Load() != 0 {
			t.Errorf("%s: %d connections and %d bytes remain", name, table.connections(), table.budget.used.Load())
		}
	}
}

func TestHugeConnectionLimitLeavesMemoryBounded(t *testing.T) {
	const memory = 16 << 20
	table := newConnectionTable(Options{MaxMemory: memory, MaxConnections: 1 << 20})
	defer table.shed(0)
	for range memory/4*3/connectionBytes + 1 {
		enterPipe(table, "a")
	}
	if !table.budget.overloaded() {
		t.Errorf("%d connections count as %d bytes", table.connections(), table.budget.used.Load())
	}
}
