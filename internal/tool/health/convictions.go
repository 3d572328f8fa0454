package health

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Conviction is a record of the directory.
type Conviction struct {
	ID      uint64    `json:"id"`
	Cluster string    `json:"cluster"` // differs from this one's if the record has come through a recovery
	Address string    `json:"address"` // that the node had
	Key     string    `json:"key"`     // that signed the lie
	Time    time.Time `json:"time"`
	Ending  string    `json:"ending"`          // standing, replaced, removed or pardoned
	Cause   string    `json:"cause,omitempty"` // of a pardon
}

func describeConviction(x *directory.Conviction) *Conviction {
	if x == nil {
		return nil
	}
	return &Conviction{x.ID, hex.EncodeToString(x.Cluster[:]), printable(x.Address), x.Key.String(), time.UnixMilli(x.Time).UTC(), x.Ending.String(), printable(x.Cause)}
}

// removalsNow returns the removals as they stand. Share the result, because its first use projects the whole cluster.
func removalsNow(s *directory.Snapshot) *planner.Removals {
	return planner.RemovalsOf(s, time.Now().UnixMilli())
}

// mainConviction returns the standing conviction that says most about a node's seats, or nil.
func mainConviction(s *directory.Snapshot, removals *planner.Removals, id int) *directory.Conviction {
	standing := s.StandingConvictions(id)
	if len(standing) == 0 {
		return nil
	}
	urgency := func(x *directory.Conviction) int {
		switch removals.State(x) {
		case directory.RemovalDone:
			return 0
		case directory.RemovalRunning:
			return 2
		}
		return 1
	}
	return slices.MaxFunc(standing, func(a, b *directory.Conviction) int {
		return cmp.Or(urgency(a)-urgency(b), len(s.ForfeitedSeats(a))-len(s.ForfeitedSeats(b)))
	})
}

// removalOf returns Node.Removal.
func removalOf(s *directory.Snapshot, removals *planner.Removals, id int) string {
	if x := mainConviction(s, removals, id); x != nil {
		return removals.State(x).String()
	}
	return ""
}

// convictedLiar describes a node that has a standing conviction.
func convictedLiar(s *directory.Snapshot, removals *planner.Removals, zones zoneSupply, x *directory.Conviction) Liar {
	state := removals.State(x)
	l := Liar{Node: x.Node, Standing: Convicted, Kind: x.Charge.String(), Group: x.Group, Since: time.UnixMilli(x.Time).UTC(), Witnesses: []int{},
		Seats: len(s.Node(x.Node).Groups), Removal: state.String(), Reason: "convicted of " + x.Charge.String()}
	replace := fmt.Sprintf("replace it with `tagma node replace %d`", l.Node)
	l.Advice = fmt.Sprintf("run `tagma node remove %d`, or %s", l.Node, replace)
	switch state {
	case directory.RemovalDone:
		l.Progress = "it has no replica left, and its key is retired"
		if l.Seats > 0 {
			l.Progress = fmt.Sprintf("it has lost its replica there, and keeps those of %d groups in which no lie is proven", l.Seats)
		}
	case directory.RemovalDisabled:
		l.Progress, l.Advice = "it keeps its replicas, because remove-liars is off", "run `tagma config set remove-liars on`, or "+replace
	case directory.RemovalAtLimit:
		l.Progress = fmt.Sprintf("it keeps its replicas, because the limit of %d automatic removals is reached", s.RemovalLimit())
		l.Advice = "look for a common cause, such as a new build; then remove, replace or pardon the convicted nodes that `tagma node ls` lists"
	case directory.RemovalNoSpare:
		cause, remedy := explainObstacle(removals.Obstacle(x))
		l.Progress, l.Advice = "it keeps its replicas, because "+cause, remedy+replace
	case directory.RemovalQueued:
		l.Progress = "its removal waits for that of another node"
	case directory.RemovalRunning, directory.RemovalDue:
		l.Progress = "other nodes are taking over its replicas"
	}
	if step, needed := zones.successor(l.Node); needed && state != directory.RemovalAtLimit {
		l.Advice = step.String()
	}
	l.Advice = "isolate its host; " + l.Advice
	if x.Charge == message.ChargeDiverged {
		l.Advice += "; if it only ran another program than the others, see " + control.DivergenceSteps
	}
	return l
}

// explainObstacle returns a cause, and the start of a sentence that ends with the replacement of the node.
func explainObstacle(o planner.Obstacle) (cause, remedy string) {
	switch o {
	case planner.NoQuorum:
		return "their groups have no quorum", "start the members that are down, and then "
	case planner.NoRoom:
		return "the disks of the other nodes have no room for them", "free or enlarge a disk, add a node with `tagma node add`, or "
	case planner.Alternating:
		return "the nodes that could take them keep changing their disk reports, and must wait for up to evict-after", "check their disks, add a node with `tagma node add`, or "
	case planner.NoNode:
	}
	return "no spare node can take them", "add a node with `tagma node add`, or "
}

// addConvictions adds an item for every conviction that the directory records. Only an operator gets
// their proofs, but other keys may have got the same item from a node.
func (all *Evidence) addConvictions(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) {
	convictions := s.Convictions()
	proofs := Each(convictions, func(x *directory.Conviction) *directory.LieProof {
		asking, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		return conn.LieProof(asking, s, x)
	})
	for i, x := range convictions {
		p := cmp.Or(proofs[i], all.findProof(x))
		if p == nil {
			all.Items = append(all.Items, Exhibit{Exhibit: client.Exhibit{EvidenceRef: message.EvidenceRef{ID: x.Proof, Charge: x.Charge}},
				Roster: admin.NewRoster(&message.Config{Group: x.Group}, []int{x.Node}), Conviction: x})
			continue
		}
		item := Exhibit{Exhibit: client.Exhibit{EvidenceRef: p.Evidence.Ref(), Item: p.Evidence}, Roster: conn.ProofRoster(p, x), Conviction: x, proof: p}
		if at := slices.IndexFunc(all.Items, func(other Exhibit) bool { return other.ID == item.ID }); at >= 0 {
			item.Keepers = all.Items[at].holders()
			all.Items[at] = item
		} else {
			all.Items = append(all.Items, item)
		}
	}
	// The removal of a liar retires its key, which would leave its other items as unproven beside the conviction.
	all.Items = slices.DeleteFunc(all.Items, func(x Exhibit) bool { return x.Doubt != "" && s.Convicted(x.Roster.Node(x.Culprit)) })
}

// findProof returns the proof of a conviction, if it is among the items.
func (all *Evidence) findProof(x *directory.Conviction) *directory.LieProof {
	for _, item := range all.Items {
		if item.Item != nil && item.Charge == x.Charge && item.Roster.Node(item.Culprit) == x.Node {
			if p := directory.NewLieProof(item.Item, item.Roster.Config); p != nil && p.Digest() == x.Proof {
				return p
			}
		}
	}
	return nil
}

// verifyProofFile judges the exported proof of a conviction. The keys in it may all be retired by now. So
// it is the reader's directory that shows that they were current when group 0 ordered the proof.
func verifyProofFile(known *directory.Copy, file []byte) ExhibitText {
	p, x, roster, err := admin.OpenProof(known, file)
	if p == nil {
		return ExhibitText{Problem: err.Error()}
	}
	item := Exhibit{Exhibit: client.Exhibit{EvidenceRef: p.Evidence.Ref(), Item: p.Evidence}, Roster: roster, Conviction: x}
	if err != nil {
		item.Conviction, item.Doubt = nil, err.Error()
		return item.Summary()
	}
	return item.Explain()
}
