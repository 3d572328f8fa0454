package kv_test

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// timedGroup is what a group tells its keyspaces. Times are in milliseconds.
type timedGroup struct {
	version                     int
	call, present, since, lease int64
	history                     int64
}

// timedRows is a keyspace of a timedGroup.
type timedRows struct {
	*storage.MemRows
	g *timedGroup
}

func (r timedRows) Protocol() int                 { return r.g.version }
func (r timedRows) History() int64                { return r.g.history }
func (r timedRows) Clocks() (int64, int64, int64) { return r.g.call, r.g.present, r.g.since }

func (g *timedGroup) newRows() timedRows { return timedRows{storage.NewMemRows(), g} }

func (g *timedGroup) callOf(op kv.Op) machine.Call {
	call := machine.Call{Keyspace: []byte(timedTable.RootNames()[0]), Time: g.call, LeaseLag: g.call - g.lease, Protocol: g.version}
	if op != nil {
		call.Op = op.Encode()
	}
	return call
}

func (r timedRows) do(t testing.TB, op kv.Op) kv.Result {
	t.Helper()
	result, err := kv.DecodeResult(kv.Machine{}.Execute(r, r.g.callOf(op)))
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// historyOf reads as a replica does outside a slot, where the rows know no time.
func (r timedRows) historyOf(t testing.TB, op kv.GetHistory) kv.HistoryReply {
	t.Helper()
	idle := &timedGroup{version: r.g.version, since: r.g.since}
	raw, _, _ := kv.Machine{}.Read(timedRows{r.MemRows, idle}, idle.callOf(op))
	result, err := kv.DecodeResult(raw)
	if err != nil || result.Code != kv.CodeOK {
		t.Fatal(result.Code, err)
	}
	return result.Reply.(kv.HistoryReply)
}

func (r timedRows) revision() int64 { return int64(kv.Machine{}.Version(r)) }

func (r timedRows) each(do func(key, value []byte)) {
	r.Scan(nil, nil, func(key, value []byte) bool {
		do(bytes.Clone(key), bytes.Clone(value))
		return true
	})
}

var timedTable = shard.Table{Home: "t/", ID: "abcdefghijkl", Roots: 1}

// excuse is a reason to refuse some seconds.
type excuse struct {
	reason   string
	from, to int64 // to is 0 until the group's next slot is known
}

// rise is a step that has raised a keyspace's revision.
type rise struct{ second, before, after int64 }

// timedLeaf is a keyspace that serves, with the model of its past.
type timedLeaf struct {
	timedRows
	header     shard.Header
	rises      []rise
	excuses    []excuse
	splits     []int64
	generation int64
}

func (l *timedLeaf) clone() *timedLeaf {
	c := &timedLeaf{l.g.newRows(), l.header, slices.Clone(l.rises), slices.Clone(l.excuses), slices.Clone(l.splits), l.generation}
	l.each(c.Set)
	return c
}

// moment is the keys that clients could read after one step.
type moment struct {
	call, present int64
	pairs         map[string]string // value and revision, by key
	revisions     map[string]int64  // of each key's leaf
	replaced      bool              // the step was a restore, a recovery or a deletion
}

// timeTrial is one random history of a keyspace or of a table.
type timeTrial struct {
	*testing.T
	*rand.Rand
	*timedGroup
	wall, jitter int64
	sharded      bool
	leaves       []*timedLeaf
	past         []moment // all that was ever visible, also what is lost since
	backup       []*timedLeaf
	backupTime   int64
	counts       map[string]int
}

const (
	trialStart = 1_800_000_000_000
	timedKeys  = 12
)

func newTimeTrial(t *testing.T, seed uint64, counts map[string]int) *timeTrial {
	x := &timeTrial{T: t, Rand: rand.New(rand.NewPCG(seed, 8)), timedGroup: &timedGroup{version: protocol.Newest, since: 1}, wall: trialStart, counts: counts}
	x.jitter, x.history, x.sharded = x.Int64N(2)*1000, x.Int64N(2)*40_000, x.IntN(3) > 0
	root := &timedLeaf{timedRows: x.newRows(), header: shard.Header{Table: timedTable}}
	if x.leaves = []*timedLeaf{root}; x.IntN(3) == 0 {
		x.version, x.since, root.excuses = protocol.V7, 0, []excuse{{"upgrade", 1, 0}}
	}
	if x.tick(); x.sharded {
		root.do(t, kv.InitShard{Header: root.header.Encode()})
	}
	x.record(false)
	return x
}

// tick begins a slot, whose primary may lie about the time by the time bound.
func (x *timeTrial) tick() {
	elapsed := x.Int64N([]int64{300, 1500, 5000}[x.IntN(3)])
	x.wall, x.lease = x.wall+elapsed, x.lease+elapsed
	x.present = x.wall + x.Int64N(2*x.jitter+1) - x.jitter
	x.call = max(x.call, x.present)
}

func timedKey(i int) []byte { return fmt.Append(nil, "key", i) }

func (x *timeTrial) leafOf(key []byte) *timedLeaf {
	return x.leaves[slices.IndexFunc(x.leaves, func(l *timedLeaf) bool { return l.header.Holds(key) })]
}

func (x *timeTrial) pairsOf(l *timedLeaf, revision int64, into map[string]string) {
	r := l.do(x, kv.Range{Interval: everything, Revision: revision})
	if r.Code != kv.CodeOK {
		x.Fatalf("reading revision %d: %v", revision, r.Code)
	}
	for _, pair := range r.Reply.(kv.RangeReply).KVs {
		into[string(pair.Key)] = fmt.Sprint(string(pair.Value), "@", pair.Mod)
	}
}

func (x *timeTrial) record(replaced bool) {
	m := moment{x.call, x.present, map[string]string{}, map[string]int64{}, replaced}
	for _, l := range x.leaves {
		x.pairsOf(l, 0, m.pairs)
	}
	for i := range timedKeys {
		m.revisions[string(timedKey(i))] = x.leafOf(timedKey(i)).revision()
	}
	x.past = append(x.past, m)
}

// change runs something that may raise a leaf's revision.
func (x *timeTrial) change(l *timedLeaf, do func()) {
	before := l.revision()
	if do(); l.revision() == before || !protocol.Has(x.version, protocol.Timestamps) {
		return
	}
	l.rises = append(l.rises, rise{x.call / 1000, before, l.revision()})
	for i, e := range l.excuses {
		if e.to == 0 && e.reason == "deletion" {
			l.excuses[i].to = x.call / 1000
		} else if e.to == 0 && x.since != 0 {
			l.excuses[i].to = max(x.since/1000, 1)
		}
	}
	if x.call-x.present > 2000 {
		l.excuses = append(l.excuses, excuse{"standing time", x.present/1000 + 1, x.call / 1000})
	}
}

func (x *timeTrial) write() {
	key, other := timedKey(x.IntN(timedKeys)), timedKey(x.IntN(timedKeys))
	l, put := x.leafOf(key), kv.Put{Key: key, Value: fmt.Append(nil, len(x.past))}
	x.change(l, func() {
		switch x.IntN(12) {
		case 0, 1:
			put.Lease = int64(len(x.past))
			l.do(x, kv.Grant{ID: put.Lease, TTL: kv.MinTTL + x.Int64N(3)})
			l.do(x, put)
		case 2:
			l.do(x, kv.DeleteRange{Interval: kv.Interval{Key: key, End: other}})
		case 3:
			l.do(x, kv.Txn{Compares: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{put}, Else: []kv.Op{kv.DeleteRange{Interval: kv.Key(key)}}})
		case 4:
			kv.Machine{}.CommitPart(l.timedRows, x.callOf(kv.Txn{Then: []kv.Op{put}}), 0)
		case 5:
			l.do(x, kv.Skip{Revision: l.revision() + x.Int64N(3)})
		case 6:
			mod := l.revision() + 1
			l.do(x, kv.Replay{Revision: mod, Events: []kv.Event{{KV: kv.KV{Key: key, Value: put.Value, Create: mod, Mod: mod, Version: 1}}}})
		default:
			l.do(x, put)
		}
	})
}

func (x *timeTrial) split(l *timedLeaf) {
	s, _ := kv.Machine{}.Shard(l.timedRows)
	levels, last := 1+x.IntN(2), l.revision()
	if !protocol.Has(x.version, protocol.Timestamps) {
		last = 0
	}
	nodes, tree, names := []*timedLeaf{l}, []machine.Rows{l.timedRows}, [][]byte{nil}
	for node := 1; node < 2<<levels-1; node++ {
		parent := nodes[(node-1)/2]
		child := &timedLeaf{x.newRows(), parent.header.Half((node - 1) % 2), slices.Clone(l.rises), slices.Clone(l.excuses), append(slices.Clone(parent.splits), last), l.generation}
		nodes, tree, names = append(nodes, child), append(tree, child.timedRows), append(names, s.Name(node, 0))
	}
	leaves := nodes[len(nodes)/2:]
	l.each(func(key, value []byte) {
		to := s.Assign(key, value)
		for i, leaf := range leaves {
			if to.To >= machine.AllLeaves || to.To == machine.OneLeaf && to.Path>>(64-levels) == uint64(i) {
				leaf.Set(key, value)
			}
		}
	})
	s.Switch(tree, names)
	x.leaves = append(slices.DeleteFunc(x.leaves, func(other *timedLeaf) bool { return other == l }), leaves...)
	x.counts["splits"]++
}

// tombstone returns what a deletion leaves of a keyspace.
func (x *timeTrial) tombstone(l *timedLeaf) timedRows {
	rows := x.newRows()
	if key, value := (kv.Machine{}).Tombstone(l.timedRows); key != nil {
		rows.Set(key, value)
	}
	return rows
}

// restore loads the backup over the present keyspaces, or into unused ones.
func (x *timeTrial) restore(unused bool) {
	newest := slices.MaxFunc(x.leaves, func(a, b *timedLeaf) int { return int(a.revision() - b.revision()) })
	x.leaves = nil
	for _, saved := range x.backup {
		l, lastChange := saved.clone(), int64(0)
		if l.timedRows = x.tombstone(newest); unused {
			l.timedRows = x.newRows()
		}
		saved.each(func(key, value []byte) { kv.Machine{}.RestoreRow(l.timedRows, key, value) })
		kv.Machine{}.FinishRestore(l.timedRows, x.callOf(nil))
		for _, r := range l.rises {
			if events := saved.do(x, kv.Changes{From: kv.Position{Revision: r.before + 1}, To: r.after}); unused && events.Code == kv.CodeOK && len(events.Reply.(kv.ChangesReply).Events) > 0 {
				lastChange = r.second
			}
		}
		now := x.call / 1000
		for i, e := range l.excuses {
			if e.to == 0 {
				l.excuses[i].to = now
			}
		}
		l.excuses = append(l.excuses, excuse{"restore", min(lastChange+1, now), now})
		if x.call-x.present > 2000 {
			l.excuses = append(l.excuses, excuse{"standing time", x.present/1000 + 1, now})
		}
		l.rises, l.generation = append(l.rises, rise{now, saved.revision(), l.revision()}), l.revision()
		x.leaves = append(x.leaves, l)
	}
}

// recover goes back to the backup offline, where the time is that of the recovered state.
func (x *timeTrial) recover() {
	slot, bump := *x.timedGroup, machine.Bump{To: machine.BumpTarget(x.call), Compact: x.IntN(4) == 0}
	x.call, x.present, x.since, x.leaves = x.backupTime, x.backupTime, 0, nil
	for _, saved := range x.backup {
		l := saved.clone()
		deleted := slices.ContainsFunc(l.excuses, func(e excuse) bool { return e.reason == "deletion" && e.to == 0 })
		from := x.backupTime/1000 + 1
		if len(l.rises) == 0 || deleted {
			from = 1
		}
		if !deleted && (x.sharded || l.revision() > 1) {
			l.generation = int64(bump.Next(uint64(l.revision())))
		}
		if deleted { // as replicas do
			kv.Machine{}.Bump(l.timedRows, machine.Bump{To: bump.To, Compact: true})
			l.excuses = nil
		} else {
			x.change(l, func() { kv.Machine{}.Bump(l.timedRows, bump) })
		}
		l.excuses = append(l.excuses, excuse{"recovery", from, 0})
		x.leaves = append(x.leaves, l)
	}
	*x.timedGroup = slot
	x.since = x.call
}

func (x *timeTrial) step() {
	x.tick()
	l, upgraded, replaced := x.leaves[x.IntN(len(x.leaves))], protocol.Has(x.version, protocol.Timestamps), false
	for _, l := range x.leaves {
		if due := (kv.Machine{}).Due(l.timedRows); due != 0 && due <= x.lease {
			x.change(l, func() { kv.Machine{}.Expire(l.timedRows, x.lease) })
		}
	}
	x.record(false)
	switch n := x.IntN(200); {
	case n < 8 && !upgraded:
		x.version, x.since = protocol.Newest, x.call
	case n < 3 && x.sharded && len(x.leaves) < 6, n < 12 && x.sharded && !upgraded && len(x.leaves) == 1:
		x.split(l)
	case n == 3 && !x.sharded && l.revision() > 1:
		x.leaves, replaced = []*timedLeaf{{timedRows: x.tombstone(l), header: l.header, excuses: []excuse{{"deletion", 1, 0}}}}, true
	case n == 4 && x.backup != nil:
		x.restore(x.IntN(3) > 0)
		replaced = true
	case n == 5 && x.backup != nil:
		x.recover()
		replaced = true
	case n == 6: // all clocks jump
		x.wall += x.Int64N(40_000) - 15_000
	case n == 7: // a move, to a group that is behind or ahead; the lease clock stands still
		x.wall, x.lease = x.wall+x.Int64N(12_000)-6000, x.lease+1
	case n < 11:
		l.do(x, kv.Compact{Revision: x.past[x.IntN(len(x.past))].revisions[string(timedKey(0))]})
	case n < 18 && upgraded:
		x.backup, x.backupTime = nil, x.call
		for _, l := range x.leaves {
			x.backup = append(x.backup, l.clone())
		}
	case n < 160:
		x.write()
	}
	x.record(replaced)
}

// excuseFor returns why a leaf may refuse a second, or "".
func (x *timeTrial) excuseFor(l *timedLeaf, second, compacted int64) string {
	for _, e := range l.excuses {
		if e.to == 0 {
			e.to = map[bool]int64{true: math.MaxInt64, false: x.since / 1000}[e.reason == "deletion"]
		}
		if e.from <= second && second <= e.to {
			return e.reason
		}
	}
	if slices.ContainsFunc(l.rises, func(r rise) bool { return r.second >= second && r.before < compacted }) {
		return "compaction"
	}
	return ""
}

func held(l *timedLeaf, m moment) map[string]string {
	pairs := maps.Clone(m.pairs)
	maps.DeleteFunc(pairs, func(key, _ string) bool { return !l.header.Holds([]byte(key)) })
	return pairs
}

// checkRead requires the state at the start of a second, or a refusal that has a reason.
func (x *timeTrial) checkRead(l *timedLeaf, second int64) {
	reply := l.historyOf(x, kv.GetHistory{At: second})
	if reply.Next != second {
		reason := x.excuseFor(l, second, reply.Compacted)
		if x.counts["refused for "+reason]++; reason == "" {
			x.Fatalf("second %d is refused without a reason: %+v; the excuses are %v", second, reply, l.excuses)
		}
		for _, named := range []int64{reply.Oldest, reply.Next} {
			if named != 0 && l.historyOf(x, kv.GetHistory{At: named}).Next != named {
				x.Fatalf("the refusal of %d names %d, which does not work", second, named)
			}
		}
		return
	}
	if x.counts["reads"]++; second < reply.Oldest {
		x.Fatalf("second %d works, but the oldest is %d", second, reply.Oldest)
	}
	got, want := map[string]string{}, map[string]string{}
	x.pairsOf(l, reply.Revision, got)
	for i, m := range x.past {
		if m.call/1000 < second {
			want = held(l, m)
		} else if m.present < 1000*second-2000 && i > 0 && !m.replaced && !maps.Equal(held(l, m), held(l, x.past[i-1])) && !x.lost(i) {
			x.Fatalf("second %d lacks a write of a batch at %d ms", second, m.present)
		}
	}
	if !maps.Equal(got, want) {
		x.Fatalf("second %d resolves to revision %d with\n%v, want\n%v", second, reply.Revision, got, want)
	}
}

// lost reports whether a later restore, recovery or deletion may have taken back a step.
func (x *timeTrial) lost(step int) bool {
	return slices.ContainsFunc(x.past[step+1:], func(m moment) bool { return m.replaced })
}

// checkPast compares the times of revisions and the lineage with the model.
func (x *timeTrial) checkPast(l *timedLeaf) {
	var op kv.GetHistory
	var want []int64
	compacted, every := l.historyOf(x, op).Compacted, 1+x.IntN(40)
	for _, r := range l.rises {
		changes, _ := l.do(x, kv.Changes{From: kv.Position{Revision: r.after}, To: r.after}).Reply.(kv.ChangesReply)
		if x.IntN(every) == 0 && r.after >= compacted && len(changes.Events) > 0 {
			op.Revisions, want = append(op.Revisions, r.after), append(want, r.second)
		}
	}
	got := l.historyOf(x, op)
	if !slices.Equal(got.Seconds, want) || !slices.Equal(got.Splits, l.splits) || got.Generation < l.generation || got.Generation > max(l.generation, l.revision()) || l.generation == 0 && got.Generation != 0 {
		x.Fatalf("%+v gives %+v; want the seconds %v, the splits %v and generation %d", op, got, want, l.splits, l.generation)
	}
	x.counts["dated revisions"] += len(want)
}

// checkUnchanged asks whether a key has changed since an earlier step.
func (x *timeTrial) checkUnchanged() {
	key, step := timedKey(x.IntN(timedKeys)), max(0, len(x.past)-1-x.IntN(1+x.IntN(200)))
	l, then := x.leafOf(key), x.past[step]
	revision, pair := then.revisions[string(key)], then.pairs[string(key)]
	if x.lost(step) { // a model without Call.Floor repeats the revisions of an unused keyspace
		if revision < l.generation && l.revision() > 1 && l.do(x, kv.Txn{Compares: []kv.Compare{kv.UnchangedSince(key, revision)}}).Reply.(kv.TxnReply).Succeeded {
			x.Fatalf("%s counts as unchanged across a restore", key)
		}
		return
	}
	unchanged := !slices.ContainsFunc(x.past[step:], func(m moment) bool { return m.pairs[string(key)] != pair })
	want := unchanged && (pair != "" || revision >= l.historyOf(x, kv.GetHistory{}).Compacted) && (revision >= l.generation || l.revision() == 1)
	if got := l.do(x, kv.Txn{Compares: []kv.Compare{kv.UnchangedSince(key, revision)}}).Reply.(kv.TxnReply).Succeeded; got != want {
		x.Fatalf("%s (%q) since revision %d: unchanged is %v", key, pair, revision, got)
	}
	x.counts[fmt.Sprint("unchanged ", want)]++
}

func TestReadAtATimeEqualsTheModel(t *testing.T) {
	counts := map[string]int{}
	for seed := range testenv.Runs(400) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x := newTimeTrial(t, seed, counts)
			for range 200 {
				if x.step(); !protocol.Has(x.version, protocol.Timestamps) {
					continue
				}
				l, now := x.leaves[x.IntN(len(x.leaves))], x.present/1000
				x.checkRead(l, now-x.Int64N(20))
				x.checkRead(l, trialStart/1000+x.Int64N(max(now-trialStart/1000, 1)))
				if x.checkUnchanged(); x.IntN(20) == 0 {
					x.checkPast(l)
				}
			}
		})
	}
	t.Log(counts)
	refused := 0
	for _, reason := range []string{"upgrade", "compaction", "deletion", "restore", "recovery", "standing time"} {
		if refused += counts["refused for "+reason]; counts["refused for "+reason] == 0 {
			t.Errorf("no time was refused for %s", reason)
		}
	}
	if counts["reads"] < refused || counts["splits"]*counts["dated revisions"]*counts["unchanged true"]*counts["unchanged false"] == 0 {
		t.Errorf("too little was checked: %v", counts)
	}
}
