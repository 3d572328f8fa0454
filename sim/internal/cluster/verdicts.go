package cluster

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// verdicts checks the three rules of docs/internals/protocol/convictions.md in every version of the directory.
// It goes by who has really lied and by what the operators have really signed, and reads only plain fields of the rows.
type verdicts struct {
	records  []directory.Conviction    // as they first appeared
	guilty   map[int]*guilt            // by node, from its first conviction until the operators have ended that
	released map[int]bool              // nodes that the operators are replacing, removing or pardoning
	framed   map[auth.PublicKey]uint64 // correct keys, with the wholly corrupt group that accuses each

	// strict says that only a conviction can take a seat from an active node, so each such change is judged.
	strict bool
}

// guilt is what a node has been convicted of.
type guilt struct {
	key      auth.PublicKey
	all      bool                      // an equivocation
	seats    map[uint64]message.Charge // otherwise, by group
	lostSeat bool                      // or is about to
	// joining has the groups that it was about to join, each with Head.Plans of the last directory that showed it so.
	joining map[uint64]uint64
}

func newVerdicts() verdicts {
	return verdicts{guilty: map[int]*guilt{}, released: map[int]bool{}, framed: map[auth.PublicKey]uint64{}}
}

// signed is told of each command that the operators submit.
func (v *verdicts) signed(c directory.Command) {
	switch c := c.(type) {
	case *directory.ReplaceNode:
		v.released[c.ID] = true
	case *directory.Pardon:
		v.released[c.ID] = true
	case *directory.Resize:
		for _, id := range c.Remove {
			v.released[id] = true
		}
	case *directory.SetNodeState:
		for _, id := range c.Nodes {
			v.released[id] = v.released[id] || c.State == directory.Leaving
		}
	}
}

// checkVerdicts compares the newest directory with the one before.
func (t *truth) checkVerdicts(n *node, old *directory.Snapshot) {
	v := &t.verdicts
	for _, x := range t.dir.Nodes {
		if g := v.guilty[x.ID]; g != nil {
			t.checkGuilty(n, old, x, g)
		}
	}
	all := t.dir.Convictions()
	t.w.require(len(all) >= len(v.records), "conviction: a record has disappeared")
	for i, x := range all {
		if i == len(v.records) {
			t.checkNewConviction(n, old, x)
		}
		first := v.records[i]
		t.w.require(x.Offence == first.Offence && x.Proof == first.Proof && x.Time == first.Time, "conviction: record %d has changed", x.ID)
	}
	if v.strict {
		t.checkRemovals(n, old)
	}
}

// checkNewConviction is the first rule: no correct node is convicted.
func (t *truth) checkNewConviction(n *node, old *directory.Snapshot, x *directory.Conviction) {
	w, v, accused := t.w, &t.verdicts, t.w.net.node(x.Key)
	w.require(accused.lies() && accused.id == x.Node, "conviction: correct node %d was convicted of %s", x.Node, x.Charge)
	w.require(old.Nodes[x.Node].Key == x.Key || t.dir.Nodes[x.Node].Key == x.Key, "conviction: node %d was convicted for a retired key", x.Node)
	if id, framed := v.framed[x.Key]; framed {
		w.require(x.Group == id && x.Charge != message.ChargeEquivocation, "conviction: group %d has framed node %d beyond its seat there", id, x.Node)
		w.Coverage["nodes framed by their whole group"]++
	}
	v.records = append(v.records, *x)
	if x.Ending == directory.Standing {
		if v.guilty[x.Node] == nil {
			v.guilty[x.Node] = &guilt{key: x.Key, seats: map[uint64]message.Charge{}, joining: map[uint64]uint64{}}
		}
		g := v.guilty[x.Node]
		g.all, g.seats[x.Group] = g.all || x.Charge == message.ChargeEquivocation, x.Charge
	}
	w.Coverage["convictions for: "+x.Charge.String()]++
	if x.ProofBytes > 2<<10 {
		w.Coverage["long proofs"]++
	}
	w.reach("node convicted", n, 0)
}

// checkGuilty is the second rule: a conviction stands, with its consequences, until the operators end it.
func (t *truth) checkGuilty(n *node, old *directory.Snapshot, x *directory.Node, g *guilt) {
	w, v, was := t.w, &t.verdicts, old.Nodes[x.ID]
	if !slices.ContainsFunc(t.dir.Convictions(), func(c *directory.Conviction) bool { return c.Node == x.ID && c.Ending == directory.Standing }) {
		w.require(v.released[x.ID] && (x.Key != g.key || x.State == directory.Removed), "conviction: that of node %d has ended without the operators", x.ID)
		delete(v.guilty, x.ID)
		delete(v.released, x.ID)
		w.reach("conviction ended", n, 0)
		return
	}
	w.require(x.Key == g.key, "conviction: node %d has rotated its key", x.ID)
	w.require(x.State != directory.Active || was.State == directory.Active, "conviction: node %d has become active again", x.ID)
	w.require(len(x.Groups) > 0 || slices.Contains(x.Former, x.Key), "conviction: node %d has no seat, and its key is still valid", x.ID)
	for _, id := range x.Groups {
		w.require(slices.Contains(was.Groups, id), "conviction: node %d gets a new seat in group %d", x.ID, id)
	}
	if was.DownSince != 0 && x.DownSince == 0 && x.State == directory.Evicted {
		w.Coverage["evicted liars that answered again"]++
	}
	if len(x.Groups) == 0 && len(was.Groups) > 0 {
		w.reach("last seat taken", n, 0)
	}
}

// checkRemovals is the third rule, and that a conviction takes no other seat than it may.
func (t *truth) checkRemovals(n *node, old *directory.Snapshot) {
	w, v := t.w, &t.verdicts
	leaving := map[int]bool{}
	for _, g := range t.dir.LiveGroups() {
		t.trackJoiners(old, g)
		for _, id := range g.Seats.Nodes {
			guilt, was := v.guilty[id], old.Group(g.ID)
			if guilt == nil || g.Want == nil || slices.Contains(g.Want, id) || t.dir.Nodes[id].State != directory.Active {
				continue
			}
			if step := g.Orders.Step; step.Pending() && !slices.Contains(step.Next.Nodes, id) {
				w.require(!step.Urgent, "removal: group %d drops node %d before its successor is ready", g.ID, id)
			}
			if _, cancelled := guilt.joining[g.ID]; cancelled {
				w.Coverage["seats taken back from a convicted learner"]++
				continue
			}
			leaving[id] = true
			if was.Want == nil || slices.Contains(was.Want, id) {
				t.checkTaking(g, id, guilt)
				w.reach("seat forfeited", n, 0)
			}
		}
	}
	w.require(len(leaving) <= 1, "removal: %d run at once", len(leaving))
}

// trackJoiners follows the convicted learners of a group. The group may already have admitted one, and a plan
// from before group 0 learned of that then takes the seat back. That is no removal. Only the next plan can be
// that old, so it is exempt no matter when it was computed, and later ones are judged as usual.
func (t *truth) trackJoiners(old *directory.Snapshot, g *directory.Group) {
	for _, id := range g.Involved() {
		x := t.verdicts.guilty[id]
		if x == nil {
			continue
		}
		if !slices.Contains(g.Seats.Nodes, id) {
			x.joining[g.ID] = t.dir.Head.Plans
		} else if plans, joined := x.joining[g.ID]; joined && old.Head.Plans > plans {
			if want := old.Group(g.ID).Want; want == nil || slices.Contains(want, id) {
				delete(x.joining, g.ID)
			}
		}
	}
}

// checkTaking judges the plan that takes a seat from a convicted node.
func (t *truth) checkTaking(g *directory.Group, id int, x *guilt) {
	w := t.w
	w.require(t.dir.Removals.Enabled, "removal: node %d loses a seat although the setting is off", id)
	w.require(x.all || x.seats[g.ID] != 0, "removal: node %d loses its seat in group %d on the word of another group", id, g.ID)
	if w.nodes[id].name != "" {
		w.Coverage["seats taken from a node with another build"]++
	}
	x.lostSeat = true
	w.require(t.removedNodes() <= max(1, len(t.dir.Nodes)/4), "removal: %d of %d nodes have lost seats", t.removedNodes(), len(t.dir.Nodes))
}

func (t *truth) removedNodes() (count int) {
	for _, x := range t.dir.Nodes {
		if g := t.verdicts.guilty[x.ID]; g != nil && g.lostSeat {
			count++
		}
	}
	return count
}

// overdueSeat names a seat that a convicted node should lose without a command, or returns nothing.
func (t *truth) overdueSeat() string {
	s, listed, started := t.dir, 0, map[int]bool{}
	for _, x := range s.Nodes {
		if x.State != directory.Removed {
			listed++
		}
	}
	for _, x := range s.Convictions() {
		if x.Ending == directory.Standing && x.RemovalSince != 0 {
			started[x.Node] = true
		}
	}
	for _, g := range s.LiveGroups() {
		spare := slices.ContainsFunc(s.Nodes, func(x *directory.Node) bool {
			return fit(s, x) && s.Capacity(x.ID).Disk.Level < directory.Tight && !slices.Contains(g.Seats.Nodes, x.ID)
		})
		for _, id := range g.Seats.Nodes {
			x := t.verdicts.guilty[id]
			if x != nil && s.Removals.Enabled && spare && (started[id] || len(started) < max(1, listed/4)) && (x.all || x.seats[g.ID] != 0) {
				return fmt.Sprintf("node %d in group %d", id, g.ID)
			}
		}
	}
	return ""
}

// plainRows hides the Peek of a store, which sees only committed rows.
type plainRows struct{ machine.Rows }

// checkProofs requires that some rows of group 0 hold every record with its proof, and returns the records.
func (t *truth) checkProofs(rows machine.Rows, where string) (kept []*directory.Conviction) {
	d := directory.Edit(plainRows{rows}, 0)
	for _, first := range t.verdicts.records {
		x := d.Conviction(first.ID)
		t.w.require(x != nil && x.Key == first.Key && x.Proof == first.Proof, "conviction: %s lacks record %d", where, first.ID)
		t.w.require(wire.Digest(sha256.Sum256(d.ProofOf(x.ID))) == first.Proof, "conviction: %s lacks the proof of record %d", where, first.ID)
		kept = append(kept, x)
	}
	return kept
}

// checkRestore founds another cluster on a copy of group 0's rows, as a restore or a recovery of the whole cluster does.
// It has the nodes that are not convicted, with new keys.
func (t *truth) checkRestore() {
	w, rows := t.w, storage.NewMemRows()
	t.ledger(0).own.Scan(nil, nil, func(key, value []byte) bool {
		rows.Set(key, value)
		return true
	})
	f := *w.founding
	f.Nodes, f.Groups = nil, []directory.FoundingGroup{{Nodes: firstFour, Ranges: directory.Everything(), Base: message.Checkpoint{Seq: 1}}}
	for _, x := range t.dir.Nodes {
		if t.verdicts.guilty[x.ID] == nil {
			f.Nodes = append(f.Nodes, identity(x.ID, w.newKey().Key))
		}
	}
	if len(f.Nodes) < len(firstFour) {
		return
	}
	epoch := directory.Origin{Members: f.FirstEpoch().Members}.Epoch(&message.Config{Cluster: wire.Digest(w.newKey().Key)}, 0)
	e := &group.Env{Control: plainRows{rows}, All: storage.NewMemRows(), Epoch: *epoch, Seq: 2, Time: startWall + w.now, Protocol: t.dir.Protocol()}
	group.Load(e, &f).Begin(e)
	w.Coverage["convictions restored"] += len(t.checkProofs(rows, "a recovered cluster"))
}
