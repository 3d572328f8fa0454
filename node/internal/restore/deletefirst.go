package restore

import (
	"bytes"
	"context"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// deleteFirstDriver runs a delete-first restore. Clusters at protocol version 3 have no other kind,
// and an upgraded cluster may still have one to finish or cancel.
//
// Version 3 cannot store pages beside a keyspace, and group 0 does not lead the restore. The command
// must delete the target, load it and show it again, and no client may see a part of the rows meanwhile.
// The target's data is gone for good once step 3 has begun. The driver's steps are:
//
//  1. It checks the target, unless an earlier run has begun to delete it.
//  2. It submits the operators' approval, unless an earlier one still holds. On an upgraded cluster it submits
//     none, and stops instead. If the plan has kept users, it first writes them to a file (deletefirst_kept.go).
//  3. It hides each keyspace from clients, which also deletes its rows (deletefirst_upload.go), and deletes
//     the shards of a table that the plan does not replace (deletefirst_orphans.go).
//  4. It loads the pages, and then shows the keyspaces again.
//  5. It deletes the file of users, and reports the end to group 0 for the cluster's history.
//
// For example, the restore of "shop" is killed after 60 of 100 pages. "shop" serves no request until somebody
// acts. If the operator repeats the command, even after an upgrade, it makes the same plan again
// (deletefirst_resume.go), sends the last 40 pages and shows "shop". With --cancel, it leaves "shop" empty.
type deleteFirstDriver struct {
	*keyspaceRestore
	begun bool // an earlier run has hidden the target under an approval that still holds
}

func (d *deleteFirstDriver) check(ctx context.Context, p *preparation) error {
	if d.begun { // the deletion cannot be undone, and a refusal would leave the target hidden
		return nil
	}
	if err := p.inspectTarget(ctx, d.refuseOrphans); err != nil {
		return err
	}
	if err := p.checkSpace(ctx); err != nil {
		return err
	}
	return p.compareTarget(ctx)
}

func (d *deleteFirstDriver) proposed() directory.Command { return d.command }

func (d *deleteFirstDriver) run(ctx context.Context, s *directory.Snapshot) error {
	if d.Cancel {
		return d.cancel(ctx)
	}
	// chooseProtocol has asked this too, but the approval may have expired since, or kept users may
	// have replaced the plan.
	id, approved := d.standingApproval(s)
	d.result.Resumed = approved
	if approved && d.Propose == "" {
		if err := d.saveAccess(); err != nil {
			return err
		}
		return d.replaceTarget(ctx, id)
	}
	// Everything below leads to a new approval, and a cluster that can stage must get none that deletes first.
	// The repeated command chooses the staged protocol.
	if canStage := protocol.Has(s.Protocol(), protocol.StagedRestores); canStage && d.kept != nil {
		return advice.Refuse("add --keep-access, or add --restore-access to carry out that approval",
			"this run has changed nothing, because an approval from before the upgrade is for the backup's users, and not the present ones")
	} else if canStage {
		return advice.Refuse("repeat the command, which then keeps the present data until all rows have arrived",
			"this run has changed nothing, because the cluster was upgraded or an earlier approval of the restore ended while it read the backup")
	}
	d.result.Unchanged = d.changesNothing()
	if d.Propose != "" {
		return d.writeProposal(ctx, s, d.proposed())
	}
	if d.result.Unchanged {
		return nil
	}
	id, err := d.approve(ctx, s)
	if err != nil {
		return err
	}
	return d.replaceTarget(ctx, id)
}

// standingApproval returns the ID of an earlier approval under which every keyspace of the plan can still be restored.
//
// An approval reaches the groups as a grant in the policy. A keyspace can begin its restore only while that
// grant lasts, but can finish it at any time.
func (d *deleteFirstDriver) standingApproval(s *directory.Snapshot) (id wire.Digest, ok bool) {
	grant, home := s.Policy.Restore, d.plan.keyspaces[0] // the home begins first and ends last
	mayBegin := func(k *plannedKeyspace) bool {
		return grant.Plan == d.command.Plan && grant.Covers([]byte(k.name), time.Now().UnixMilli())
	}
	grantIsUnused := mayBegin(home) && home.state.ID != grant.ID
	planIsUnfinished := home.state.Unfinished() && home.state.Plan == d.command.Plan
	switch {
	case grantIsUnused:
		id = grant.ID
	case planIsUnfinished:
		id = home.state.ID
	default:
		return wire.Digest{}, false
	}
	for _, k := range d.plan.keyspaces {
		hasBegun := k.state.ID == id
		canFinish := hasBegun && k.state.Stage != control.RestoreCancelled
		canBegin := !hasBegun && id == grant.ID && mayBegin(k)
		if !canFinish && !canBegin {
			return wire.Digest{}, false
		}
	}
	return id, true
}

// approve submits the operators' approval, and returns its ID. The kept users are on disk before that,
// because any operator's run may delete the target as soon as the approval exists.
func (d *deleteFirstDriver) approve(ctx context.Context, s *directory.Snapshot) (wire.Digest, error) {
	p, err := d.signedProposal(s, approvalTerms{command: d.proposed(), checkSigned: d.checkSigned, deletesWhen: "before it loads the backup, even if you cancel it"})
	if err != nil {
		return wire.Digest{}, err
	}
	if err := d.saveAccess(); err != nil {
		return wire.Digest{}, err
	}
	return p.Digest(), d.cluster.Conn.Submit(ctx, p)
}

// checkSigned accepts only a delete-first restore with the rows and the target of this run.
func (d *deleteFirstDriver) checkSigned(c directory.Command) error {
	signed, ok := c.(*directory.RestoreKeyspaces)
	if ok && signed.Plan == d.command.Plan && bytes.Equal(signed.Target, d.command.Target) {
		return nil
	}
	return d.notThisRestore()
}

// replaceTarget deletes the target under an approval, and loads the plan into it.
func (d *deleteFirstDriver) replaceTarget(ctx context.Context, id wire.Digest) error {
	d.upload.bind(id, onKeyspace)
	if err := d.deleteAndLoad(ctx); err != nil {
		return &client.Error{Outcome: client.OutcomeUnknown, Err: err, Cause: "the restore is unfinished, and its target may refuse requests (" + causeOf(err) + ")",
			Next: "repeat the command with backup " + d.result.Backup + " to finish it; with --cancel the target is left empty, and its earlier data does not return"}
	}
	d.recordEnd(ctx)
	return nil
}

// cancel ends the unfinished restore of the plan, and leaves the target empty.
func (d *deleteFirstDriver) cancel(ctx context.Context) error {
	home := d.plan.keyspaces[0]
	d.upload.bind(home.state.ID, onKeyspace)
	switch {
	case !home.state.Unfinished(): // the target is in use, so the advice must not be to delete it
		return advice.Refuse("give the backup and the names of the interrupted command; `tagma events` shows whether that has begun or finished", "%s has no unfinished restore of this backup", d.targetName())
	case home.state.Plan != d.command.Plan:
		return advice.Refuse("give the backup and the names of the interrupted command; `tagma keyspace delete` cancels any restore of a keyspace", "%s has no unfinished restore of this backup", d.targetName())
	case d.servesRestoredRows():
		return advice.Refuse("repeat the command without --cancel", "all rows have arrived, and some shards already serve them")
	}
	if err := d.deleteLoaded(ctx); err != nil {
		return err
	}
	d.recordEnd(ctx)
	return nil
}

// recordEnd deletes the file of kept users, and tells group 0 that the restore has ended.
func (d *deleteFirstDriver) recordEnd(ctx context.Context) {
	d.forgetAccess()
	ctx, cancel := sshagent.WithTimeout(ctx, d.cluster.Timeout)
	defer cancel()
	_, d.result.Unrecorded = d.cluster.Conn.Do(ctx, 0, &control.RestoreEnded{ID: d.upload.id, Cancelled: d.Cancel})
}
