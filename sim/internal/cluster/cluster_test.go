package cluster

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.ReduceGC()
	os.Exit(m.Run())
}

// campaigns are the random scenarios, with the steps that they must crash at and what
// else a long campaign must cover.
var campaigns = map[string]struct{ steps, others []string }{
	"governance": {governanceSteps, []string{"keys rotated", "nodes wiped", "resizes 4-7-4", "cut links", "partitions", "silent endings"}},
	"upgrades":   {upgradeSteps, []string{"founded at 2", "founded at 3", "founded at 4", "operators removed", "keyspaces moved", "group created", "full disks"}},
	"machines": {upgradeSteps, []string{"rollbacks", "reads during a switch", "keyspaces moved", "keyspaces restored", "old programs refused", "old programs refused after a transfer",
		"logs that need a dropped version", "groups created without the first version", "recoveries beside an upgrade", "unscripted liars", "partitions", "full disks"}},
	"recovery":     {nil, []string{"crashes after a recovery", "older directories", "silent endings"}},
	"balance":      {balanceSteps, []string{"keyspaces moved", "false *control.Report"}},
	"splits":       {splitSteps, []string{"shards split", "pointers followed", "changes watched", "forged headers", "slow links", "keyspaces moved", "partitions", "full disks", "false *control.Report"}},
	"transactions": {transactionSteps, transactionCoverage()},
	"restores":     {restoreSteps, []string{"delegated requests", "restore cancelled", "restores with locks", "restores with fences", "parts that met their fence", "lock-free reads of missing keys", "keyspaces moved", "snapshots", "partitions", "full disks"}},
	"watches":      {watchSteps, watchCoverage()},
	"events":       {eventSteps, eventCoverage},
	"ranges":       {rangeSteps, rangeCoverage()},
	"stale-reads":  {staleSteps, staleCoverage()},
	"times":        {nil, timeCoverage},
	"churn":        {nil, []string{"keys rotated", "keyspaces moved", "step dropped", "group created", "full disks"}},
	"only-lies": {nil, []string{"unscripted consensus messages", "unscripted *control.Witness", "unscripted *control.Notify", "unscripted *control.Notices",
		"unscripted *control.Progress", "unscripted *control.DirectoryPage", "timely votes beside an unscripted liar"}},
	"convictions":       {convictionSteps, convictionCoverage()},
	"removals":          {nil, removalCoverage},
	"room":              {nil, roomCoverage},
	"hosts":             {nil, hostCoverage},
	"lone-certificates": {nil, []string{"tentative results dropped"}},
	"moves": {moveSteps, []string{"hostile page fetches", "older directories", "liar at source sealed", "liar at target open", "liar at directory moved", "partitions", "silent endings",
		"false *control.Witness", "false *control.Progress", "false *control.Page", "false *control.Hello", "false *control.DirectoryPage", "false *control.Route"}},
}

var withoutHostileClient = []string{"convictions", "removals", "machines", "events", "stale-reads", "hosts", "room", "times"}

func transactionCoverage() []string {
	all := []string{"commits of Then", "commits of Else", "aborts", "commits of 2 parts", "commits of 3 parts", "commits of 4 parts",
		"commits within a group", "commits across groups", "commits in a new shard", "read locks", "conflicts", "parts after their deadline", "repeated parts", "foreign parts",
		"outcomes from a cancellation", "ordinary operations", "snapshots", "paused snapshots", "locks that outlast their deadline without faults",
		"moves with locks", "splits with locks", "epochs with locks", "deletions with locks", "successive liars", "long outages",
		"moves with fences", "splits with fences", "epochs with fences", "parts that met their fence", "parts that met a moved fence", "parts that overtook their fence",
		"stale parts", "commits after a turn", "upgrades with locks", "scans that met a lock",
		"lock-free reads of present keys", "lock-free reads of missing keys", "lock-free reads that found a change",
		"notices lost", "notices delayed", "notices replayed", "false *control.Notices", "false *control.Notify",
		"slow links", "skewed clocks", "partitions", "full disks", "silent endings"}
	for _, x := range tricks {
		all = append(all, "rogue "+x.name)
	}
	return all
}

func convictionCoverage() []string {
	all := []string{"convictions for: equivocation", "convictions for: diverged checkpoint", "convictions for: invalid message", "long proofs",
		"liars with " + privateProofs, "rotations asked for after a conviction", "rotations that came before the proof", "rotations withheld",
		"liars that wiped their disks", "evicted liars that answered again", "liars drained", "liars that waited for a spare",
		"proofs by a node's own retired key", "proofs by a quorum of retired keys", "false proofs stated in group 0", "nodes framed by their whole group",
		"seats taken from a node with another build", "removals held at the limit", "seat forfeited", "last seat taken", "convicted primaries deposed",
		"liars replaced", "liars removed", "liars pardoned", "old proofs replayed", "lies beside a move", "lies beside a split",
		"groups rebuilt beside a conviction", "convictions restored", "partitions", "full disks"}
	for _, x := range slanders {
		all = append(all, "accusations with "+x.name)
	}
	return all
}

func run(t *testing.T, scenario string, seed uint64, log func(string)) (r Result) {
	defer func() {
		if p := recover(); p != nil {
			r.Violation = fmt.Sprintf("panic: %v\n%s", p, debug.Stack())
		}
		if r.Violation != "" {
			t.Errorf("seed %d violates %s\nreplay: make cluster-replay SCENARIO=%s SEED=%d", seed, r.Violation, scenario, seed)
		}
	}()
	return Run(scenario, seed, log)
}

// TestCrashAtEveryStep runs the seeds that aim at a step until one has reached it.
func TestCrashAtEveryStep(t *testing.T) {
	testenv.Slow(t)
	for name, c := range campaigns {
		for i, step := range c.steps {
			t.Run(name+"/"+step, func(t *testing.T) {
				if i > 0 {
					testenv.FullTier(t)
				}
				for round := range 40 {
					if run(t, name, uint64(i+round*len(c.steps)), nil).Coverage["crash at "+step] > 0 || t.Failed() {
						return
					}
				}
				t.Error("no run reached the step")
			})
		}
	}
}

func TestDirectedScenarios(t *testing.T) {
	testenv.FullTier(t)
	for name := range scenarios {
		if _, random := campaigns[name]; !random {
			t.Run(name, func(t *testing.T) { run(t, name, 1, nil) })
		}
	}
}

func number(t *testing.T, name, fallback string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fallback), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// TestReplay runs a seed twice and requires the same events. It prints those of CLUSTER_SCENARIO.
func TestReplay(t *testing.T) {
	name, seed := os.Getenv("CLUSTER_SCENARIO"), number(t, "CLUSTER_SEED", "5")
	first := run(t, cmp.Or(name, "moves"), seed, func(line string) {
		if name != "" {
			fmt.Println(line)
		}
	})
	if !t.Failed() && run(t, cmp.Or(name, "moves"), seed, nil).Trace != first.Trace {
		t.Error("two runs of one seed differ")
	}
}

// TestCampaign runs CLUSTER_RUNS seeds of CLUSTER_SCENARIO on all cores, until
// CLUSTER_FAILURES of them have failed.
func TestCampaign(t *testing.T) {
	name := cmp.Or(os.Getenv("CLUSTER_SCENARIO"), "moves")
	first, runs, tolerated := number(t, "CLUSTER_SEED", "1000"), number(t, "CLUSTER_RUNS", "2"), number(t, "CLUSTER_FAILURES", "1")
	var next, failures atomic.Uint64
	var workers sync.WaitGroup
	results := make([]Result, runs)
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < runs && failures.Load() < tolerated; i = next.Add(1) - 1 {
				if results[i] = run(t, name, first+i, nil); results[i].Violation != "" {
					failures.Add(1)
				}
			}
		})
	}
	workers.Wait()
	total, trace := map[string]int{}, sha256.New()
	for _, r := range results {
		trace.Write(binary.BigEndian.AppendUint64(nil, r.Trace))
		for what, count := range r.Coverage {
			total[what] += count
		}
	}
	if t.Failed() {
		return
	}
	required := append([]string{"slots", "operations"}, campaigns[name].others...)
	if name == "zones" {
		required = append(required, zoneCoverage()...)
	}
	if _, random := campaigns[name]; random && !slices.Contains(withoutHostileClient, name) {
		required = append(required, "hostile requests executed", "tentative results accepted", "tentative executions compared", "times chosen by a primary")
		if name != "only-lies" {
			required = append(required, "view-change votes")
		}
		if name != "recovery" { // its groups have no fault to spare
			required = append(required, "unscripted liars", "timely votes beside an unscripted liar")
		}
		for _, a := range attacks {
			required = append(required, "hostile "+a.name)
		}
	}
	for _, step := range campaigns[name].steps {
		required = append(required, "crash at "+step)
	}
	for _, what := range required {
		if t.Logf("%8d  %s", total[what], what); total[what] == 0 && runs >= 200 {
			t.Errorf("no run covered %q", what)
		}
	}
	t.Logf("%s: %d seeds from %d without a violation, trace %.8x", name, runs, first, trace.Sum(nil))
}

// This seed was chosen for a write that members date while they are still ahead of their hosts, which were set back.
func TestTimesAfterAJumpOfTheClocks(t *testing.T) {
	if run(t, "times", 1200419, nil).Coverage["clock jumps"] == 0 {
		t.Error("the clocks have not jumped")
	}
}

// In these seeds, two members of one group get a bad build in quick succession.
func TestBadBuildsLieAboutDifferentSlots(t *testing.T) {
	testenv.FullTier(t)
	for _, seed := range []uint64{941003, 941082, 941163} {
		if run(t, "convictions", seed, nil).Coverage["node convicted"] == 0 {
			t.Errorf("seed %d has convicted no node", seed)
		}
	}
}

// In this seed, a group with leases is rebuilt in a cluster whose genesis is older.
func TestRebuildAfterAnUpgradeRestartsLeases(t *testing.T) {
	testenv.FullTier(t)
	if run(t, "convictions", 960266, nil).Coverage["groups rebuilt beside a conviction"] == 0 {
		t.Error("no group has been rebuilt")
	}
}

// In this seed, removals are at their limit, and a learner is convicted just after its group has admitted it.
func TestSeatOfAConvictedLearnerIsTakenBack(t *testing.T) {
	testenv.FullTier(t)
	if run(t, "convictions", 970341, nil).Coverage["seats taken back from a convicted learner"] == 0 {
		t.Error("no convicted learner has lost its new seat")
	}
}
