package cluster

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// truth is what has really happened in the cluster, whoever knows of it.
type truth struct {
	w       *world
	ledgers []*ledger // by group
	spaces  []*keyspace
	shards  *shardTree            // nil unless the scenario has a table
	commits *commits              // nil unless it has a bank
	restore *restoration          // nil unless it restores that bank
	ops     map[string]*operation // by their bytes, which are unique

	watching *watching   // nil unless the scenario has watchers that subscribe
	ranges   *rangeAudit // nil unless it has indexed reads
	dates    *datebook   // nil unless it reads at times
	stale    *staleAudit // nil unless it has stale reads

	dir      *directory.Snapshot // the newest that group 0 has executed
	settled  bool                // nothing in it is unfinished
	versions map[uint64]*directory.Snapshot
	checked  *directory.Snapshot // the last copy that was found true
	facts    map[fact]bool
	plans    map[uint64][]directory.Plan // that planners have made, by number

	pageBytes int // the highest setting so far

	stated map[reportID][]int64 // the loads that correct members have stated
	loads  directory.Loads      // that group 0 has recorded

	verdicts  verdicts
	votes     votes
	entered   map[seat]uint64 // the newest epoch, plus 1
	forgotten map[seat]uint64 // entered when the store was removed
}

// fact is a value that its origin has really had.
type fact struct {
	kind  string
	group uint64
	value string
}

type seat struct {
	node  *node
	group uint64
}

func newTruth(w *world) truth {
	return truth{w: w, dir: directory.NewCopy(w.founding, w.first, idealsig.Verifier{}).Snapshot, settled: true, ops: map[string]*operation{},
		versions: map[uint64]*directory.Snapshot{}, facts: map[fact]bool{}, plans: map[uint64][]directory.Plan{}, votes: newVotes(), verdicts: newVerdicts(),
		stated: map[reportID][]int64{}, entered: map[seat]uint64{}, forgotten: map[seat]uint64{}}
}

func (t *truth) ledger(id uint64) *ledger {
	for uint64(len(t.ledgers)) <= id {
		t.ledgers = append(t.ledgers, newLedger(t.w, uint64(len(t.ledgers))))
	}
	return t.ledgers[id]
}

func (t *truth) establish(kind string, id uint64, value []byte) {
	t.facts[fact{kind, id, string(value)}] = true
}

func (t *truth) verify(kind string, id uint64, value []byte) {
	t.w.require(t.facts[fact{kind, id, string(value)}], "I13: a false fact took effect: the %s of group %d", kind, id)
}

// publish checks a new version of the directory.
func (t *truth) publish(n *node, version uint64, rows []directory.Row) {
	w, old := t.w, t.dir
	t.dir = old.With(version, rows)
	t.versions[version], t.settled = t.dir, unfinished(t.dir) == ""
	t.establish("policy", 0, codec.Encode(t.dir.Policy))
	t.pageBytes = max(t.pageBytes, int(t.dir.Policy.Settings.PageBytes))
	t.checkPlan(old)
	w.checkHosts(old, t.dir)
	w.hostile.checkHead(t.dir.Head)
	var owned directory.Ranges
	for _, g := range t.dir.LiveGroups() {
		if owned = append(owned, g.Ranges...); g != old.Group(g.ID) {
			t.publishGroup(n, cmp.Or(old.Group(g.ID), g), g)
		}
	}
	w.require(owned.Size() == directory.Space && owned.Union(nil).Size() == directory.Space, "I12: the directory does not assign each position once")
	for id, x := range old.Nodes {
		if now := t.dir.Nodes[id]; old.Version > 0 && now.Key != x.Key {
			w.reach("key retired", n, 0)
		} else if now.State != x.State {
			w.reach("node "+now.State.String(), n, 0)
		}
	}
	t.checkUpgrade(n, old)
	t.checkVerdicts(n, old)
	t.restore.publish(n)
	if old.Version == 0 {
		w.reach("directory founded", n, 0)
	}
	if t.dir.Head.LastCommand != old.Head.LastCommand {
		w.reach("proposal executed", n, 0)
	}
	if more := len(t.dir.LiveGroups()) - len(old.LiveGroups()); more > 0 {
		w.reach("group created", n, 0)
	} else if more < 0 {
		w.reach("group retired", n, 0)
	}
	for _, g := range old.LiveGroups() {
		if g.Condemned() && t.dir.Group(g.Successor) != nil {
			if old.Recovery(g.ID) != nil { // else the operators have signed its state
				w.rebuilds.founded(w, g.ID, t.dir.Group(g.Successor))
			}
			w.recovered(t.dir.Group(g.Successor))
		}
	}
}

func (t *truth) publishGroup(n *node, old, g *directory.Group) {
	w, step := t.w, g.Orders.Step
	t.establish("orders", g.ID, codec.Encode(&g.Orders))
	if g.Status.Number > 1 && g.ID != 0 {
		t.verify("status", g.ID, codec.Encode(&g.Status))
	}
	t.publishTask(n, old, g)
	if step.Pending() {
		next := step.Next.Members.Digest()
		t.establish("next members", g.ID, next[:])
	}
	switch {
	case g.Seats.Members.Epoch != old.Seats.Members.Epoch:
		t.verify("members", g.ID, g.Seats.Members.Encode())
		w.reach("step recorded", n, 0)
	case old.Orders.Step.Pending() && g.Status.Step != old.Status.Step:
		w.reach("step dropped", n, 0)
	case step.Number != old.Orders.Step.Number:
		w.reach("step named", n, 0)
	}
	if m, was := g.Orders.Move, old.Orders.Move; m.Number != 0 && m.Source == g.ID && (m.Number != was.Number || m.Stage != was.Stage) {
		w.reach("directory "+m.Stage.String(), n, 0)
	}
}

// checkCopy compares a node's directory with the true one of that version.
func (t *truth) checkCopy(n *node, c *directory.Copy) {
	want, known := t.versions[c.Version], cmp.Or(n.checked, t.checked, &directory.Snapshot{})
	was := cmp.Or(t.versions[known.Version], known)
	t.w.require(c.Version > n.version && want != nil && same(c.Head, want.Head) && same(c.Policy, want.Policy) &&
		sameRows(c.Nodes, want.Nodes, known.Nodes, was.Nodes) && sameRows(c.Groups, want.Groups, known.Groups, was.Groups),
		"I13: node %d holds a false directory of version %d", n.id, c.Version)
	n.checked, t.checked = c.Snapshot, c.Snapshot
}

// sameRows compares two lists by ID. It skips the pairs that it has compared in two earlier lists.
func sameRows[T directory.Node | directory.Group, P interface {
	*T
	codec.Value
}](got, want, gotBefore, wantBefore []P) bool {
	at := func(list []P, id int) P {
		if id < len(list) {
			return list[id]
		}
		return nil
	}
	for id := range max(len(got), len(want)) {
		a, b := at(got, id), at(want, id)
		if (a != at(gotBefore, id) || b != at(wantBefore, id)) && a != b && (a == nil || b == nil || !same(a, b)) {
			return false
		}
	}
	return true
}

func same[V codec.Value](a, b V) bool { return bytes.Equal(codec.Encode(a), codec.Encode(b)) }

func (t *truth) enter(n *node, id uint64, members *placement.Configuration) {
	t.establish("members", id, members.Encode())
	t.w.require(members.Epoch >= t.forgotten[seat{n, id}], "I16: node %d is back in epoch %d of group %d, which it has left", n.id, members.Epoch, id)
	t.entered[seat{n, id}] = members.Epoch + 1
}

func (t *truth) forget(n *node, id uint64) { t.forgotten[seat{n, id}] = t.entered[seat{n, id}] }
