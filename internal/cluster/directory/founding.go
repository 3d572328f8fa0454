package directory

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Founding is the part of a genesis from which the first directory is built.
type Founding struct {
	Operators []Operator
	Threshold int
	Renewal   bool
	Policy    Policy
	Nodes     []Identity      // by ID
	Groups    []FoundingGroup // ascending from group 0, whose nodes are 0 to n-1 in order

	KeepLiars bool // the setting remove-liars is off

	Ineligible []int            // nodes that may not join group 0
	Signers    []auth.PublicKey // the distinct operators who have signed a recovered genesis
}

// FoundingGroup is a group that exists from the start.
type FoundingGroup struct {
	ID     uint64
	Nodes  []int // by seat
	Ranges Ranges
	Base   message.Checkpoint
}

// Check refuses groups that do not cover the hash space exactly once on existing nodes.
func (f *Founding) Check() error {
	if f.Threshold < 1 || f.Threshold > max(1, len(f.Operators)) {
		return fmt.Errorf("the threshold is %d, but must be from 1 to the number of operators, %d", f.Threshold, len(f.Operators))
	}
	var all Ranges
	seats := make([]int, len(f.Nodes))
	for i, g := range f.Groups {
		ok := g.Ranges.Valid() && len(g.Ranges) <= MaxRanges && quorum.Size(len(g.Nodes)).Valid() && g.ID < 16*MaxNodes &&
			(i == 0 && g.ID == 0 || i > 0 && g.ID > f.Groups[i-1].ID)
		for seat, id := range g.Nodes {
			if ok = ok && id >= 0 && id < len(seats) && seats[id] < MaxSeats && slices.Index(g.Nodes, id) == seat && (i > 0 || id == seat); ok {
				seats[id]++
			}
		}
		if !ok {
			return fmt.Errorf("group %d has an invalid ID, list of nodes or list of ranges", g.ID)
		}
		all = append(all, g.Ranges...)
	}
	if !tile(all) {
		return ErrCoverage
	}
	return f.Policy.Check()
}

// Ranges returns what a group serves before its first move.
func (f *Founding) Ranges(group uint64) Ranges {
	if at := slices.IndexFunc(f.Groups, func(g FoundingGroup) bool { return g.ID == group }); at >= 0 {
		return f.Groups[at].Ranges
	}
	return nil
}

// FirstStatus is the Status of a group that has not heard from the directory.
func (f *Founding) FirstStatus(epoch uint64) Status {
	return Status{Number: 1, Epoch: epoch, Policy: f.Policy.Number}
}

// FirstEpoch returns as much of group 0's first epoch as Found needs.
func (f *Founding) FirstEpoch() *Epoch {
	first := &Epoch{Config: &message.Config{}, Members: &placement.Configuration{}}
	for _, id := range f.Groups[0].Nodes {
		first.Members.Nodes = append(first.Members.Nodes, f.Nodes[id].Node)
	}
	return first
}

// Found writes the first directory. current is group 0's epoch in force: a cluster
// that is upgraded may have replaced members of its genesis, whose keys are retired.
func (d *Directory) Found(f *Founding, current *Epoch, retired []auth.PublicKey) {
	d.put(HeadRow, &Head{GroupSize: len(current.Members.Nodes), Threshold: f.Threshold, Operators: f.Operators, Renewal: f.Renewal,
		NextNode: len(f.Nodes), NextGroup: f.Groups[len(f.Groups)-1].ID + 1})
	d.putPolicy(&f.Policy)
	d.foundRemovals(!f.KeepLiars)
	d.noteFounding(f)
	for _, key := range retired {
		d.put(KeyRow(key), &KeyUse{Role: NodeKey, Node: -1, Retired: true})
	}
	for _, o := range f.Operators {
		d.put(KeyRow(o.Key), &KeyUse{Role: OperatorKey})
	}
	for _, x := range f.Policy.Clients {
		d.put(KeyRow(x.Key), &KeyUse{Role: ClientKey})
	}
	for id, identity := range f.Nodes {
		if id < len(current.Members.Nodes) {
			identity.Node = current.Members.Nodes[id]
		}
		d.put(KeyRow(identity.Key), &KeyUse{Role: NodeKey, Node: id})
		d.putNode(&Node{ID: id, Identity: identity, Eligible: !slices.Contains(f.Ineligible, id)})
	}
	for _, x := range f.Groups {
		first := &placement.Configuration{}
		for _, id := range x.Nodes {
			first.Nodes = append(first.Nodes, f.Nodes[id].Node)
		}
		g := &Group{ID: x.ID, Origin: Origin{Members: first, Base: x.Base}, Seats: Seats{first, x.Nodes}, Ranges: x.Ranges}
		if x.ID == 0 {
			g.Seats.Members, g.Offset = current.Members, current.Config.Offset
		}
		g.Status = f.FirstStatus(g.Seats.Members.Epoch)
		d.putGroup(g)
	}
}
