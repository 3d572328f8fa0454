package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// This file reads the directories of correct nodes whose states differ.
//
// Their logs hold the same operations, but no quorum has signed a state after them, so nothing tells which one is
// right. Compare shows the operator where two of them differ, and mergeChosen continues from the one that
// the operator has chosen. Both take a node's state as its clean stop has left it, and execute only what that lacks.

// Difference is the first row in which two nodes' states of a group differ. Package node documents its fields.
type Difference struct {
	Group    uint64
	Slot     message.Seq
	Keyspace string
	Hash     [32]byte
	Key      []byte
	Name     string
	Values   [2][]byte
}

// Compare returns the differences of two stopped nodes, and the groups that it has compared, both ascending.
func Compare(ctx context.Context, m machine.Machine, dirs [2]string) (found []Difference, groups []uint64, err error) {
	err = scratch.With(dirs[0], func(work string) error {
		c := &stoppedCluster{machine: m, work: work, diverged: true}
		defer c.release()
		if _, err := c.read(ctx, dirs[:]); err != nil {
			return err
		}
		for _, g := range c.newest.LiveGroups() {
			if slices.ContainsFunc(c.nodes, func(n stoppedMember) bool { return g.Seats.Of(n.root.key) < 0 && len(n.logs[g.ID].Records) == 0 }) {
				continue
			}
			if err := interrupted(ctx); err != nil {
				return err
			}
			d, err := c.compare(g)
			if err != nil {
				return err
			}
			if groups = append(groups, g.ID); d != nil {
				found = append(found, *d)
			}
		}
		return nil
	})
	if err == nil && groups == nil {
		err = advice.Refuse("give two members of the group that `tagma status` names", "%s and %s are not members of the same group", dirs[0], dirs[1])
	}
	return found, groups, err
}

// compare brings the two nodes' replicas of a group to the same slot, and returns nil if their rows are equal.
func (c *stoppedCluster) compare(g *directory.Group) (_ *Difference, err error) {
	var pair []*replica
	for _, n := range c.nodes {
		r := n.root
		if g.ID != 0 {
			if r, err = c.replica(n, g); err != nil {
				return nil, err
			} else if r == nil {
				return nil, advice.Refuse("give another member of that group", "%s has not joined group %d", n.root.report.Dir, g.ID)
			}
		}
		defer r.store.Release()
		pair = append(pair, r)
	}
	if err := replayAll(pair); err != nil {
		return nil, err
	}
	a, b := pair[0].store.Remains, pair[1].store.Remains
	if a.Executed() != b.Executed() {
		if err := cmp.Or(pair[0].complete(pair), pair[1].complete(pair)); err != nil && !errors.Is(err, host.ErrNoState) {
			return nil, err
		}
	}
	if a.Executed() != b.Executed() {
		return nil, advice.Refuse("let the one that lags catch up, and stop both at the same time",
			"in group %d, %s is at slot %d and %s at slot %d", g.ID, pair[0].report.Dir, a.Executed(), pair[1].report.Dir, b.Executed())
	}
	row, err := a.FirstDifference(b)
	if row == nil || err != nil {
		return nil, err
	}
	d := &Difference{Group: g.ID, Slot: a.Executed(), Keyspace: row.Keyspace, Hash: row.Hash, Key: row.Key, Values: row.Values}
	if m, ok := machineOf(c.machine, pair[0].store).(kv.Machine); ok && row.Key != nil {
		d.Name = m.ChangeSource().(changes.RowNamer).NameRow(row.Key)
	}
	return d, nil
}

// complete executes on the replica the later slots that the logs of some replicas prove.
func (r *replica) complete(replicas []*replica) error {
	var all []*host.Remains
	for _, other := range replicas {
		all = append(all, other.store.Remains)
	}
	return r.execute(func() error { return r.store.Remains.Complete(all) })
}

// statesDiffer reports whether more than f replicas, or all that were given, show that their group has
// diverged. Fewer could be liars, who must not keep the operator from a state that the others vouch for.
func statesDiffer(g *directory.Group, replicas []*replica) bool {
	witnesses, n := 0, quorum.Size(len(g.Seats.Members.Nodes))
	for _, r := range replicas {
		if !r.report.Convicted && (r.store.Remains.Divergence().NoQuorum || r.disowned || r.unrepeatable && r.disputed(replicas, n)) {
			witnesses++
		}
	}
	return witnesses >= min(len(replicas), n.Weak())
}

// disputed reports whether another replica has a different state after the same slot, and no quorum has this one's.
func (r *replica) disputed(replicas []*replica, n quorum.Size) bool {
	equal, different := 0, false
	for _, other := range replicas {
		switch {
		case other.report.Executed != r.report.Executed:
		case other.root == r.root:
			equal++
		default:
			different = true
		}
	}
	return different && equal < n.Quorum()
}

// mergeChosen is merge for a group whose states differ. It continues from the first of the chosen nodes that has a replica.
func (c *stoppedCluster) mergeChosen(g *directory.Group, replicas []*replica) (*workcopy.State, error) {
	for _, id := range c.chosen {
		at := slices.IndexFunc(replicas, func(r *replica) bool { return r.report.Node == id })
		if at < 0 {
			continue
		}
		r := replicas[at]
		if err := r.mayCount(g, replicas); err != nil {
			return nil, err
		}
		logs, err := readLogs(g, replicas)
		if err != nil {
			return nil, err
		}
		if err := r.complete(replicas); err != nil {
			return nil, r.unusable(err, chooseAnother)
		}
		c.choices = append(c.choices, workcopy.Choice{Group: g.ID, Node: id})
		return mergedState(g, r, replicas, logs, true)
	}
	return nil, advice.Refuse("restart all its nodes with one deterministic program; or see where two differ with --compare, and add --state-of ID for the member whose state shall count; see "+control.DivergenceSteps,
		"in group %d, %s: %s", g.ID, control.StatesDiffer, control.DivergenceCauses)
}

const chooseAnother = "name another node with --state-of"

// mayCount refuses a chosen replica that is known to be faulty or corrupt, or that has executed other batches.
func (r *replica) mayCount(g *directory.Group, replicas []*replica) error {
	if r.report.Convicted {
		return advice.Refuse(chooseAnother, "node %d is convicted of lying in group %d", r.report.Node, g.ID)
	}
	if r.report.Executed == 0 {
		return advice.Refuse(chooseAnother, "%s has no state of group %d", r.report.Dir, g.ID)
	}
	if err := refuseContradictions(r, replicas); err != nil {
		return err
	}
	return r.unusable(contained(r.store.Remains.Check), chooseAnother)
}
