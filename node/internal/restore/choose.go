package restore

import (
	"context"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// A driver takes a planned restore to its end with one protocol. The two implementations are
// stagedDriver and deleteFirstDriver. Their methods are called in this order.
type driver interface {
	// check examines the target while the backup is open, and changes nothing in the cluster.
	// With --keep-access it replaces the plan. A cancellation skips it.
	check(ctx context.Context, p *preparation) error
	// proposed returns the command that the operators approve.
	proposed() directory.Command
	// run gets the approval, and replaces the target. s is the cluster's present directory.
	run(ctx context.Context, s *directory.Snapshot) error
}

// chooseProtocol returns the driver for the rest of this run. It is the only place that decides
// between the two protocols.
//
// The cluster's protocol version is not enough to decide. A cluster at version 4 or later may have a
// delete-first restore that was approved before its upgrade, or with an earlier release. That restore may have
// deleted its target already, and its approval still holds, so repeating its command must finish it.
// It is recognised by the digest of its pages, the plan's root. This function therefore first tries to reproduce that plan
// from the backup, which may replace the plan of this run. The first rule that applies then decides:
//
//  1. --cancel is delete-first, because meetRunning has already cancelled any staged restore of the target.
//  2. A delete-first approval that can still complete this plan is continued. There are three exceptions:
//     the run is to write a new proposal, --keep-access has yet to replace a plan that has not begun by one that the approval
//     may not cover, or meetRunning has just seen a staged restore load the plan.
//  3. A new restore is delete-first at protocol version 3, and staged from version 4 on.
//
// Under rule 3, a staged restore may take the place of a delete-first one that cannot be finished, for
// example because its approval expired before it had reached every shard. The staged restore then loads
// the reproduced plan, with any users that the other one had kept, and their file is deleted after the switch.
func (p *preparation) chooseProtocol(ctx context.Context) (driver, error) {
	if err := p.adoptDeleteFirstPlan(ctx); err != nil {
		return nil, err
	}
	s := p.upload.directory
	deleteFirst := &deleteFirstDriver{keyspaceRestore: p.keyspaceRestore}
	staged := &stagedDriver{keyspaceRestore: p.keyspaceRestore, afterSwitch: deleteFirst.forgetAccess}
	id, approved := deleteFirst.standingApproval(s)
	begun := p.plan.keyspaces[0].state.ID == id
	planWillChange := p.KeepAccess && p.kept == nil && !begun
	continuesDeleteFirst := approved && p.Propose == "" && !planWillChange && !staged.finishedMeanwhile()
	switch {
	case p.Cancel:
		return deleteFirst, nil
	case continuesDeleteFirst:
		deleteFirst.begun = begun
		return deleteFirst, nil
	case !protocol.Has(s.Protocol(), protocol.StagedRestores):
		return deleteFirst, nil
	}
	p.result.Staged = true
	return staged, nil
}
