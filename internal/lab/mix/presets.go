package mix

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// preset fits a run with fixed entries to one purpose. Runs whose seed draws the entries have the zero preset.
type preset struct {
	nodeCount, shardCount, accountCount int         // 0: the default
	members                             quorum.Size // of a group; likewise

	steadyLiar bool          // the suspect lies until the faults end, and must be the only node that clients suspect
	noFailures bool          // every call to the queue must succeed
	onlyFlips  bool          // no other fault or command can excuse a node
	movesBank  bool          // each move takes a shard of the bank to another group, every second one to the suspect's
	slowLinks  bool          // each link has a latency, also those of clients
	lockBound  time.Duration // for which a lock may outlast its deadline while no node is down; 0: any time
	timeout    time.Duration // of a snapshot and of each step of a command; 0: callTimeout
	rehearsal  bool          // at the end, the newest backup replaces the cluster

	historyTime, historyPause time.Duration // the most of one history, and before each of its steps; 0: the default

	pacing map[string]pacing // by entry
	// required says how often entries must succeed, and events occur. The faults go on until they have.
	required map[string]int

	records   map[string]string // of entryRestoreSteps
	skipCases int               // likewise
	outages   []Outage          // of entryZoneTour

	dynamoCaller apps.DynamoDBCaller // of apps.DynamoDB or apps.Streams, whose table then takes the bank's place in all splits and moves
}

// pacing replaces the fields of an entry.
type pacing struct {
	callers int
	period  time.Duration
}

// Events that are counted beside the entries' successes.
const (
	eventMoved      = "moves of a keyspace"
	eventSplit      = "rounds of splits"
	eventFlipPrefix = "flips with the outcome: "
)

func (p *preset) shards() int   { return cmp.Or(p.shardCount, 2) }
func (p *preset) accounts() int { return cmp.Or(p.accountCount, accounts) }

// zoned reports whether the cluster spans three zones.
func (o *Options) zoned() bool {
	return slices.Contains(o.Entries, entryZone) || slices.Contains(o.Entries, entryZoneTour)
}

func (o *Options) groupSize() quorum.Size {
	if o.zoned() {
		return zonedGroupSize
	}
	return cmp.Or(o.members, smallGroupSize)
}

// nodes returns the number of founders. In three zones, they form one group or several, by the seed.
func (o *Options) nodes() int {
	if o.nodeCount == 0 && o.zoned() {
		return pick(source(o.Seed, "nodes"), founders, founders+len(zoneNames))
	}
	return cmp.Or(o.nodeCount, founders)
}

// Flips returns a run that flips so many bits, each in the files of the next node of one group.
func Flips(count int) Options {
	required := map[string]int{entryFlip: count, "puts": 1, "histories": 1}
	for _, outcome := range []string{flipRefused, flipRenewed, flipHarmless} {
		required[eventFlipPrefix+outcome] = 0 // only printed
	}
	return Options{
		Entries: []string{"puts", "histories", "bank", entryFlip},
		preset: preset{nodeCount: smallGroupSize, onlyFlips: true, required: required,
			pacing: map[string]pacing{"puts": {8, 5 * time.Millisecond}, "histories": {1, 0}}},
	}
}

// Bank returns a run in which callers transfer beside splits, moves, kills, slow links, a liar and a hostile client.
// period is their mean pause.
func Bank(nodes, accounts, callers int, period, faults time.Duration) Options {
	required := map[string]int{"snapshots": 3, "crash": 1, "split": 1, "backup": 2, "kill": 1, entryCongest: 1,
		eventMoved: 1, apps.EventTransferAcross: 1, apps.EventHistoryAcross: 1, apps.EventFraudCommitted: 1}
	for _, name := range apps.Frauds() {
		required[apps.EventFraudLockPrefix+name] = 1
	}
	return Options{
		Entries: []string{"bank", "histories", "snapshots", "crash", apps.Fraud, "split", "move", "backup", "kill", entryCongest},
		Time:    faults,
		preset: preset{nodeCount: nodes, shardCount: 4, accountCount: accounts, steadyLiar: true, slowLinks: true, rehearsal: true, required: required,
			movesBank: true, timeout: time.Minute, historyTime: faults, historyPause: 50 * time.Millisecond,
			lockBound: 8 * time.Second, // [I22] It covers the first repetitions of a notice, a move, and the back-off of the read that waits.
			pacing: map[string]pacing{"bank": {callers, period}, "histories": {3, time.Second}, apps.Fraud: {len(apps.Frauds()), time.Second / 2},
				"split": {period: 3 * time.Second}, "move": {period: 3 * time.Second}, "backup": {period: faults / 3}, "kill": {period: 12 * time.Second}}},
	}
}

// RestoreSteps returns a run that restores a table with records over itself, beside transfers and a liar.
// It leaves out the first of the RestoreCases.
func RestoreSteps(records map[string]string, skip int) Options {
	return Options{Entries: []string{"bank", entryRestoreSteps}, preset: preset{nodeCount: 8, shardCount: 8, accountCount: 1000, steadyLiar: true,
		required: map[string]int{entryRestoreSteps: 1}, records: records, skipCases: skip}}
}

// Zones returns a run that loses each of three zones in each of some ways, beside applications of every kind.
func Zones(nodes int, outages []Outage) Options {
	return Options{
		Entries:   []string{"puts", "bank", "histories", "snapshots", "leases", "locks", "watches", "subscriptions", apps.Fleet, "verified", apps.Etcd, entryZoneTour},
		FleetSize: 4,
		preset: preset{nodeCount: nodes, shardCount: 4, outages: outages, required: map[string]int{entryZoneTour: 1},
			pacing: map[string]pacing{"histories": {1, time.Second}, "snapshots": {1, time.Second}, "locks": {2, time.Second}, apps.Fleet: {1, time.Second}}},
	}
}

// selected returns the run's entries of a list, as its preset paces them.
func (o *Options) selected(l list) []entry {
	list := selected(l, o.Entries)
	for _, e := range append([]entry{restoreStepsEntry, zoneTourEntry, upgradeTourEntry}, queueEntries...) {
		if e.list == l && slices.Contains(o.Entries, e.name) {
			list = append(list, e)
		}
	}
	for i := range list {
		e := &list[i]
		if p, ok := o.pacing[e.name]; ok {
			e.callers, e.period = p.callers, p.period
		}
		if o.required[e.name] > 0 && !e.once {
			e.most = 0
		}
	}
	return list
}

// shortfall follows what a run still lacks of its preset's requirements.
type shortfall struct {
	*run
	least      int // of the missing counts together
	progressed time.Time
}

// lacking returns an error that names what has not occurred often enough, or nil.
func (s *shortfall) lacking() error {
	var names []string
	missing, counts := 0, s.counted()
	for _, name := range slices.Sorted(maps.Keys(s.required)) {
		if want := s.required[name]; counts[name] < want {
			missing, names = missing+want-counts[name], append(names, fmt.Sprintf("%s (%d of %d)", name, counts[name], want))
		}
	}
	if missing < s.least || s.progressed.IsZero() {
		s.least, s.progressed = missing, time.Now()
	}
	if names == nil {
		return nil
	}
	return model.Bystanders.Violated("the run lacks %q", names)
}

// worthWaiting reports whether something is lacking that may still come.
func (s *shortfall) worthWaiting() bool {
	return s.lacking() != nil && !s.violated() && time.Since(s.progressed) < time.Duration(s.Patience)
}

// unmaskLiar requires that the applications' client suspects the steady liar and no other node. The liar then stops lying.
func (t *turn) unmaskLiar(ctx context.Context) error {
	liar := t.site.suspect
	defer t.lying.Store(false)
	return t.Patience.Require(ctx, model.Bystanders, "noticing the liar", func() (err error) {
		for i := 0; i < bystanders && err == nil && len(t.client.Suspects()) == 0; i++ { // so far, it may have served none of the keyspaces
			err = t.probe(ctx, t.unique("probe"), "probe")
		}
		suspects := t.client.Suspects()
		if len(suspects) == 0 {
			return cmp.Or(err, fmt.Errorf("the client does not suspect node %v", liar))
		} else if !slices.Equal(suspects, []int{liar.ID}) {
			return model.Bystanders.Violated("the client suspects the nodes %v, and only node %v lies", suspects, liar)
		}
		return nil
	})
}

// rehearse replaces the cluster by one from its newest backup, which must have all that was acknowledged before it.
func (t *turn) rehearse(ctx context.Context) error {
	kept := t.backups.kept(t.Dir)
	b := kept[len(kept)-1]
	transfers := t.apps.Acknowledged(b.taken)
	if transfers == 0 {
		return model.Bystanders.Violated("no transfer has preceded the newest backup")
	}
	s, err := (&rebuild{t, t.restoringCluster(b)}).carryOut(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	t.printf("restore transfers_before_backup=%d", transfers)
	return t.Patience.Require(ctx, model.WayBack, "a snapshot of the restored cluster", func() error {
		pairs, err := t.apps.Bank.Snapshot(ctx)
		if err != nil {
			return err
		}
		return t.apps.Judge(t.apps.Bank, pairs, b.taken, transfers)
	})
}

// printCounts prints how often each required thing has occurred.
func (r *run) printCounts() {
	counts := r.counted()
	for _, name := range slices.Sorted(maps.Keys(r.required)) {
		r.printf("%6d %s", counts[name], name)
	}
}
