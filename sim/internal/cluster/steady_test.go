package cluster

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/sim/internal/heapwalk"
)

// A missing delete or reset leaves every result right, while memory or rows pile up. These tests repeat a
// workload that leaves no data behind, with new keys, sessions and IDs in each round. No node restarts. When
// the cluster has come to rest after a round, they count the entries of every field that a node can reach,
// and its stored rows by kind. No count may keep rising, unless it is listed with a reason.

const (
	steadyRounds = 9 // the first only fills buffers
	steadyExpiry = 12 * second
)

// growth has the counts that may rise, by the reason. A name also stands for all that begin with it.
type growth map[string][]string

var (
	mayGrow = growth{
		"the rounds do not fill this buffer, which has a constant limit": {"message.Opener.young", "pbft.path.repeats",
			"pbft.slotLog.unconfirmed", "readindex.History.moments", "directory.ownerIndex.moved"},
		"caches of rows and tree nodes have a share of Options.Journal": {"rowstore.Values.", "rowstore.cachedValue.", "*rowstore.cachedValue",
			"engine.cachedRow.", "engine.rowCache.", "engine.resident", "*engine.resident", "engine.buffer.chunks", "packed."},
		"each client key keeps its floor of sessions, its allowance and its pacer": {"rows of part 0 with tag 0x03", "rows of part 0 with tag 0x07",
			"local.Policy.pacers", "*local.partPacer"},
	}
	withCommands = growth{
		"the rounds do not fill the rings of events in group 0": {"rows of part 1 with tag 0x50", "rows of part 1 with tag 0x51", "rows of space 09"},
	}
	withDeletions = growth{
		"a deleted keyspace keeps its revision, and the directory its task": {"rows of part 0 with tag 0x00", "rows of part 0 with tag 0x05",
			"rows of part 1 with tag 0x01", "engine.trees.partitions", "engine.forestCursor.forest", "directory.Copy.recent", "directory.Row.Value"},
	}
	withEpochs = growth{
		"the chain of epochs proves the present members": {"rows of space 06", "host.epochChain.known", "*host.epoch", "directory.Closings.List",
			"*message.Closing", "message.Closing.", "*message.Config", "message.Config.", "*placement.Configuration", "placement.Configuration."},
	}
)

func (g growth) allows(name string) bool {
	return slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(g))...), func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func steadySetup(s setup) setup {
	s.expiry, s.clients, s.delegates = steadyExpiry, 4*steadyRounds, steadyRounds
	return s
}

// requireSteady runs the rounds, and fails with every count that keeps rising.
func (w *world) requireSteady(round func(number int), further ...growth) {
	walker, series := heapwalk.New("sim", "internal/state/storage"), map[string][]int{}
	for number := range steadyRounds {
		round(number)
		w.settle()
		for len(w.clients) > 0 {
			w.clients[0].close()
		}
		w.sleep(6 * steadyExpiry)
		w.admin = w.newClient(w.admin.space, w.admin.signer) // its session has expired
		counts := map[string]int{}
		for _, n := range w.nodes {
			walker.Census(n.core, counts)
			n.countRows(counts)
		}
		for name, count := range counts {
			if series[name] == nil {
				series[name] = make([]int, steadyRounds)
			}
			series[name][number] = count
		}
	}
	var leaks []string
	for _, name := range slices.Sorted(maps.Keys(series)) {
		allowed := slices.ContainsFunc(append(further, mayGrow), func(g growth) bool { return g.allows(name) })
		if !allowed && keepsRising(series[name][1:]) {
			leaks = append(leaks, fmt.Sprint(name, " ", series[name]))
		}
	}
	w.require(leaks == nil, "I7: a cluster at rest holds more after each round:\n%s\n", strings.Join(leaks, "\n"))
}

// keepsRising reports whether each pair of counts lies above the pair before it.
// A count that only varies, or that has reached its bound, does not.
func keepsRising(counts []int) bool {
	for i := 2; i < len(counts); i += 2 {
		if slices.Min(counts[i:i+2]) <= slices.Max(counts[i-2:i]) {
			return false
		}
	}
	return true
}

// countRows counts the rows of a node's stores by their space, and replicated ones by their part and tag.
func (n *node) countRows(counts map[string]int) {
	for _, store := range n.stores {
		counts["stores"]++
		store.Scan(nil, []byte{0xff}, func(key, _ []byte) bool {
			name := fmt.Sprintf("rows of space %02d", key[0])
			if key[0] == engine.SpaceRows && len(key) > 1+keyHead {
				name = fmt.Sprintf("rows of part %d with tag 0x%02x", key[1+sha256.Size], key[1+keyHead])
			}
			counts[name]++
			return true
		})
	}
}

// compactAll drops the history of a client's keyspace.
func (c *client) compactAll() {
	c.do(increment)
	c.w.await("accepted writes to execute", c.w.truth.acceptedAreExecuted)
	c.do(compaction)
}

func TestSteadyStateOfOrdering(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(steadySetup(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1, interval: 4}))
		w.requireSteady(func(number int) {
			a, b := w.user(w.truth.spaces[0]), w.user(w.truth.spaces[0])
			// Each node in turn misses so much that it needs a state transfer, and the primary loses its view.
			away := w.nodes[number%4]
			w.net.drop = func(from, to *node, _ *wire.Frame) bool { return from == away || to == away }
			for range 40 {
				a.do(mixed)
			}
			w.net.drop = func(_, _ *node, _ *wire.Frame) bool { return w.oneIn(10) }
			b.run(mixed, 10, 10)
			for range 10 {
				a.do(mixed, mixed)
			}
			w.net.drop = nil
			b.load++
			w.await("the second client", b.idle)
			w.sleep(2 * kv.MinTTL * second)
			a.compactAll()
		})
	})
}

func TestSteadyStateOfSubscriptions(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(steadySetup(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: steadyRounds, interval: 4}))
		s := w.startWatching(w.truth.spaces...)
		w.requireSteady(func(number int) {
			k := w.truth.spaces[number]
			writer := w.newScribe(k)
			writer.leaseOneKey()
			w.sleep(second / 10)
			for range 3 {
				sel := selection{ranges: w.randomRanges(watchedKeys), previous: w.oneIn(2), window: subscription.MinWindow}
				w.within(second, "a subscription", s.newWatcher(k, w.takeKey(&w.users), sel, int64(k.revision())).subscribed)
			}
			for range 20 {
				writer.do(writer.next)
			}
			w.sleep(2 * kv.MinTTL * second)
			s.watchers[0].restart(int64(k.revision()))
			w.sleep(second)
			w.net.drop = func(from, _ *node, _ *wire.Frame) bool { return from == nil } // the first one vanishes
			s.watchers[0].stop()
			w.net.drop = nil
			for _, x := range s.watchers {
				x.stop()
			}
			s.doomed = k
			w.command(k.deletion())
			w.await("the deletion", func() bool { return s.doomed == nil })
		}, withCommands, withDeletions)
	})
}

func TestSteadyStateOfReads(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		w.found(steadySetup(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1, interval: 4}))
		x := w.newRangeRun(w.truth.spaces[0])
		w.requireSteady(func(int) {
			writer, reader := w.user(x.k), x.newReader(kv.Prefix([]byte("k")))
			writer.run(changeListed, 15, 10)
			reader.repeat(anyRead, 15)
			writer.load++
			w.await("the writer", writer.idle)
			writer.do(fillListed)
			writer.compactAll()
		})
	})
}

func TestSteadyStateOfTransactions(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		s := steadySetup(overlapping())
		s.nodes, s.keyspaces, s.interval = 5, bankKeyspaces, 4
		w.found(s)
		b := w.newBank(nil)
		b.newRogue()
		w.requireSteady(func(int) {
			x, y, r := b.newTeller(), b.newTeller(), rogue{b.newTeller()}
			x.run(4, 10, x.step)
			y.run(4, 10, y.step)
			r.run(2, 10, r.step)
			r.raceFence()
			b.drain()
			for _, k := range append(b.spaces(), b.journal) {
				var op kv.Op
				for op == nil || w.truth.ops[string(op.Encode())] != nil { // operations must differ
					x.send(k, increment(nil, x.unique()), nil)
					w.await("a put", b.idle)
					op = kv.Compact{Revision: int64(k.revision())}
				}
				x.send(k, op, nil)
			}
			w.await("the compactions", b.idle)
		})
	})
}

func TestSteadyStateOfMovesAndMembers(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		s := steadySetup(overlapping())
		s.keyspaces = 1
		w.found(s)
		k := w.truth.spaces[0]
		w.requireSteady(func(int) {
			c := w.user(k)
			for _, step := range []struct {
				target uint64
				nodes  []int
			}{{0, []int{1, 2, 3, 5}}, {1, []int{1, 2, 3, 4}}} {
				c.run(increment, 4, 10)
				w.move(k, step.target)
				w.settle()
				w.act(&directory.SetMembers{Group: 1, Nodes: step.nodes})
				w.settle()
			}
			c.compactAll()
			w.command(&directory.RevokeClient{Key: c.key})
		}, withCommands, withEpochs)
	})
}
