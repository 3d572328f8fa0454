package cluster

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// millis is virtual time.
type millis = int64

const (
	tick      millis = 10
	second    millis = 1000
	startWall        = 1_700_000_000_000

	faultLimit    = 8 * second   // that a script waits under random faults before they pause
	livenessLimit = 120 * second // that it waits after that
)

// Result is the outcome of a run.
type Result struct {
	Violation string         // the invariant, a colon and the details; empty if there is none
	Coverage  map[string]int // how often each notable thing happened
	Trace     uint64         // a hash of all deliveries
}

// violation is the panic that ends a run.
type violation string

// world is one run.
type world struct {
	Result
	seed   uint64
	random *rand.Rand
	log    func(string)
	now    millis
	events eventQueue

	genesis
	nodes    []*node // by ID: the process with the newest key
	clients  []*client
	admin    *client
	hostile  *hostile // nil: there is none
	tenant   *tenant  // likewise
	keys     int      // generated so far
	net      network
	scarcity scarcity
	faults   faults
	truth    truth
	rebuilds rebuilds
	tenures  tenures
	memory   *memoryAudit

	build build // of new nodes

	variation *variation // nil: all replicas are alike

	unscripted  bool // the liars that a random scenario draws are improvisers
	improvisers []*improviser

	// shared, if not nil, is the directory file of every node. They then share its rows, and save no others.
	shared *directory.Copy

	wrongClocks bool // nodes save their clock corrections, and check them at each start

	zones []int // of the nodes, by ID; empty unless the scenario has zones
	hosts []int // likewise; otherwise each node has a host of its own

	// removesLiars lets the planner act on convictions. The other scenarios need their liars to keep their seats.
	removesLiars bool

	exactDisks bool // nodes declare the true sizes of their disks, and no correct one may fill

	oldTools bool // proposals are not Quiet, and some clients accept no tentative replies; nodes must execute both

	// intent, if it returns a plan, takes the place of the planner.
	intent func(*directory.Snapshot) directory.Plan
}

// Run runs one of the scenarios. log may be nil. Panics of the simulated code pass through.
func Run(scenario string, seed uint64, log func(string)) Result {
	return play(func(w *world) {
		w.require(scenarios[scenario] != nil, "usage: the scenarios are %v", slices.Sorted(maps.Keys(scenarios)))
		w.unscripted = seed >= scriptedSeeds && newDice(seed, 0).oneIn(3)
		scenarios[scenario](w)
	}, seed, log)
}

// play runs a script, and then the checks that end every run.
func play(script func(*world), seed uint64, log func(string)) (result Result) {
	w := &world{Result: Result{Coverage: map[string]int{}}, seed: seed, random: rand.New(rand.NewPCG(seed, 0x7a67)), log: log, oldTools: seed%4 == 3}
	defer func() {
		switch v := recover().(type) {
		case nil:
		case violation:
			w.Violation = string(v)
			w.dump()
		default:
			panic(v)
		}
		result = w.Result
	}()
	script(w)
	w.finish()
	return
}

func (w *world) fail(format string, args ...any) {
	panic(violation(fmt.Sprintf(format, args...) + fmt.Sprintf(" (at %d ms)", w.now)))
}

func (w *world) require(ok bool, format string, args ...any) {
	if !ok {
		w.fail(format, args...)
	}
}

func (w *world) logf(format string, args ...any) {
	if w.log != nil {
		w.log(fmt.Sprintf("%7d ", w.now) + fmt.Sprintf(format, args...))
	}
}

// dump logs where everybody stands.
func (w *world) dump() {
	if w.log == nil || w.truth.dir == nil {
		return
	}
	w.logf("unfinished: %s", unfinished(w.truth.dir))
	for _, g := range w.truth.dir.LiveGroups() {
		w.logf("directory %d: group %d on %v, wants %v, %+v, %+v", w.truth.dir.Version, g.ID, g.Seats.Nodes, g.Want, g.Status, g.Orders)
	}
	w.logf("waiting for room: %+v", w.truth.dir.Waiting)
	for _, id := range slices.Sorted(maps.Keys(w.truth.loads)) {
		w.logf("report of group %d: %+v in %+v", id, w.truth.loads[id].Total, w.truth.loads[id].Pieces)
	}
	for _, n := range w.running() {
		w.logf("node %d: directory %d, liar %+v", n.id, n.core.Directory().Version, n.liar)
		if n.disk != 0 {
			w.logf("  disk: %d of %d bytes, lie %q, recorded %+v", n.stored(), n.disk, n.diskClaim, w.truth.dir.Capacity(n.id))
		}
		for r := range n.core.Replicas {
			if w.logf("  group %d epoch %d", r.Group, r.Config.Epoch); !r.Host.Plane().Retired() {
				x := r.Host.Report()
				w.logf("    view %d active %t stable %d executed %d %s", x.View, x.Active, x.Stable, x.Executed, x.State)
			}
		}
	}
	for _, c := range w.clients {
		w.logf("client of %q: group %d epoch %d, %d open", c.space.name, c.core.Config().Group, c.core.Config().Epoch, len(c.open))
	}
}

func (w *world) oneIn(n int) bool { return w.random.IntN(n) == 0 }

// skipDraw discards a choice among n, so that the seeds that tests and mutants name keep their runs.
func (w *world) skipDraw(n int)               { w.random.IntN(n) }
func (w *world) between(lo, hi millis) millis { return lo + w.random.Int64N(hi-lo+1) }
func pick[T any](w *world, from ...T) T       { return from[w.random.IntN(len(from))] }

func (w *world) newKey() idealsig.Signer {
	w.keys++
	return idealsig.Signer{Key: sha256.Sum256(fmt.Append(nil, w.seed, w.keys))}
}

// eventQueue holds the events of each millisecond in the order in which they were added.
type eventQueue map[millis][]func()

// after schedules an event for a later millisecond.
func (w *world) after(delay millis, do func()) {
	at := w.now + max(delay, 1)
	w.events[at] = append(w.events[at], do)
}

// runUntil advances time until a condition holds, and reports whether it did within limit.
func (w *world) runUntil(limit millis, done func() bool) bool {
	for end, changed := w.now+limit, true; !changed || !done(); {
		if w.now == end {
			return false
		}
		w.now++
		due := w.events[w.now]
		delete(w.events, w.now)
		for _, do := range due {
			do()
		}
		changed = due != nil
	}
	return true
}

func (w *world) sleep(d millis) { w.runUntil(d, func() bool { return false }) }

// within requires that something happens in time.
func (w *world) within(limit millis, what string, done func() bool) {
	w.logf("waiting for %s", what)
	w.require(w.runUntil(limit, done), "I9: waited %d ms for %s", limit, what)
}

// await requires that something happens, at the latest once random faults have paused.
func (w *world) await(what string, done func() bool) {
	if active := w.faults.active; !active || !w.runUntil(faultLimit, done) {
		w.faults.active = false
		w.within(livenessLimit, what, done)
		w.faults.active = active
	}
}
