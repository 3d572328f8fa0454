package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// This file recovers a group whose newest saved state has items that are intact in no store.
//
// merge uses only complete states, so one lost row would cost all the others. With the operator's consent,
//
//  1. chooseDamaged takes the newest such state whose root a quorum has certified. A state without a
//     certificate counts only if there is no other at all, and is unproven unless f+1 stores name it;
//  2. host.Mending copies what verifies into the emptied store of one replica, and makes it consistent;
//  3. it executes the later slots that the logs prove, and lists what is lost.
//
// For example, all four stores have saved slot 900 and lack the same 15 rows, and the logs end at slot 950.
// The result is the state of slot 950, without those of the 15 keys that no later slot has written again.

// acceptDamage is the next step after a loss that mend can get past.
const acceptDamage = "add --accept-damage, which without --yes only lists what would be lost"

// damagedState is a saved state of which some items are lost.
type damagedState struct {
	replica *replica
	saved   *host.Fragments
	proven  bool
}

// merge is the function merge, or mend if the operator accepts damage and that leads to a newer state,
// or mergeChosen if the replicas' states differ.
func (c *stoppedCluster) merge(g *directory.Group, replicas []*replica) (*workcopy.State, error) {
	if statesDiffer(g, replicas) {
		return c.mergeChosen(g, replicas)
	}
	s, err := merge(g, replicas)
	if !c.acceptDamage || err != nil && !errors.Is(err, host.ErrNoState) || len(losses(replicas, s)) == 0 {
		return s, err
	}
	var mended *workcopy.State
	switch failure := contained(func() (err error) {
		mended, err = c.mend(g, replicas, s)
		return err
	}); {
	case g.ID != 0 && (errors.Is(failure, group.ErrControlLost) || errors.Is(failure, loss.ErrUnlistable)): // --accept-empty gives it up
		c.unusable = append(c.unusable, fmt.Sprintf("the damaged state of group %d cannot be used: %v", g.ID, failure))
		return nil, host.ErrNoState
	case failure != nil:
		return nil, advice.Refuse("give the directories of more nodes, even outdated ones, or restore a backup with `tagma restore`",
			"the damaged state of group %d cannot be used: %w", g.ID, failure)
	case mended == nil:
		return s, err
	}
	return mended, nil
}

// mend returns nil if no damaged state is newer than complete, which may be nil.
func (c *stoppedCluster) mend(g *directory.Group, replicas []*replica, complete *workcopy.State) (*workcopy.State, error) {
	logs, err := readLogs(g, replicas)
	if err != nil {
		return nil, err
	}
	defer closeRemnants(replicas)
	for _, r := range replicas {
		if err := r.damage.reopen(); err != nil {
			return nil, err
		}
	}
	from := chooseDamaged(g.ID, replicas, logs, complete)
	if from == nil {
		return nil, nil
	}
	r := from.replica
	if refusal := r.store.Check.Refusal(); refusal != nil { // no signed root could show that the machine is right
		return nil, refusal
	}
	if err := r.store.StartOver(true); err != nil {
		return nil, err
	}
	items, proven, err := c.rebuildDamaged(from, replicas, logs)
	if err != nil {
		return nil, err
	}
	s, err := mergedState(g, r, replicas, logs, proven)
	if err == nil {
		s.LostData, s.LostItems, s.OnlyDamaged = items, nil, true
	}
	return s, err
}

func chooseDamaged(id uint64, replicas []*replica, logs *salvage.Logs, complete *workcopy.State) *damagedState {
	var all []*damagedState
	var reached message.Seq
	if complete != nil {
		reached = complete.Parts[0].State.Seq
	}
	for _, r := range replicas {
		if r.damage.lost != nil && r.damage.slot() > reached && logs.EpochAfter(r.damage.slot()) != nil {
			all = append(all, &damagedState{replica: r, saved: host.OpenFragments(r.damage.remnants[0].Rows, id)})
		}
	}
	slices.SortStableFunc(all, func(a, b *damagedState) int { return cmp.Compare(b.saved.Slot(), a.saved.Slot()) })
	var uncertified *damagedState
	for _, d := range all {
		at := slices.IndexFunc(logs.Points(), func(p salvage.Point) bool { return p.Seq == d.saved.Slot() })
		if at >= 0 && logs.Points()[at].Root == d.saved.Root() {
			d.proven = !logs.Points()[at].Forgeable
			return d
		}
		equal := slices.DeleteFunc(slices.Clone(all), func(x *damagedState) bool { return x.replica.report.Convicted || x.saved.Root() != d.saved.Root() })
		if d.proven = len(equal) >= witnessesNeeded(logs); at < 0 && d.proven {
			return d
		} else if at < 0 && reached == 0 && len(equal) > 0 {
			uncertified = cmp.Or(uncertified, d)
		}
	}
	return uncertified
}

// rebuildDamaged fills the empty store of from's replica, and reports whether no f liars could have made the result up.
func (c *stoppedCluster) rebuildDamaged(from *damagedState, replicas []*replica, logs *salvage.Logs) (_ []loss.Item, proven bool, err error) {
	x, epoch := from.replica.store, logs.EpochAfter(from.saved.Slot())
	var sources []host.Store
	for _, r := range replicas {
		for _, remnant := range r.damage.remnants {
			sources = append(sources, remnant.Rows)
		}
		if r != from.replica {
			sources = append(sources, r.store.Rows)
		}
	}
	o := x.Options
	o.Config, o.First = epoch.Config, epoch.Members
	if x.Remains, err = salvage.Open(o); err != nil {
		return nil, false, err
	}
	var mender loss.Mender
	if m, ok := o.Machine.(kv.Machine); ok {
		mender = m.Mender()
	}
	m, err := x.Remains.Mend(from.saved, sources, mender, c.newest)
	if err != nil {
		return nil, false, err
	}
	trusted, err := logs.ContinueMended(m, x.Remains)
	if err != nil {
		return nil, false, err
	}
	items, err := m.Finish()
	proven = from.proven && trusted && (m.Witnesses == 0 || m.Witnesses >= witnessesNeeded(logs)) && (!m.Rebuilt || !c.forgeableDirectory())
	return items, proven, err
}

// witnessesNeeded returns how many replicas include a correct one; see vouchedFor.
func witnessesNeeded(logs *salvage.Logs) int {
	return max(logs.Last().Config.Size(), quorum.Size(len(logs.Newest().Nodes))).Weak()
}
