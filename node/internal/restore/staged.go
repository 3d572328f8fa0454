package restore

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// stagedDriver runs a staged restore.
//
// An upload can take hours and can fail, and the target must neither stop serving nor lose data
// because of that. The groups therefore store the pages beside the target, and one decision of group 0,
// which keeps the cluster's directory, replaces all of the target's keyspaces. The driver's steps are:
//
//  1. It checks the target, and chooses a premise: a condition that must still hold at the switch.
//  2. It submits the operators' approval, unless an upload of the same plan is still open under a fitting premise.
//  3. It uploads the pages, and renews the restore meanwhile. The target still serves its present data.
//  4. It tells group 0 that the upload is complete. From here on, the cluster needs no command: it pauses
//     the target's requests, checks the premise, and either switches to the new rows or cancels the restore.
//  5. It waits for that outcome, and reports it.
//
// For example, the restore of "shop" is killed after 60 of 100 pages. Clients notice nothing. If the operator
// repeats the command within 10 minutes, it finds the open upload, sends the last 40 pages and waits for the
// switch. Otherwise group 0 cancels the restore, the groups delete the 60 pages, and "shop" is unchanged.
type stagedDriver struct {
	*keyspaceRestore
	premise directory.RestorePremise // of a new approval
}

func (d *stagedDriver) check(ctx context.Context, p *preparation) error {
	if len(d.plan.keyspaces) > directory.MaxRestoredKeyspaces {
		return advice.Refuse("restore the whole backup into a new cluster", "the table has more than %d shards", directory.MaxRestoredKeyspaces)
	}
	if d.finishedMeanwhile() {
		return nil
	}
	if err := p.inspectTarget(ctx); err != nil {
		return err
	}
	// Only the final plan shows whether this run repeats an open upload. The comparison may make that plan,
	// except with --restore-access. It then comes last, because it downloads the target.
	planIsFinal := d.RestoreAccess
	if planIsFinal {
		if err := d.checkSpace(ctx, p); err != nil {
			return err
		}
	}
	if err := p.compareTarget(ctx); err != nil {
		return err
	}
	d.premise = d.choosePremise()
	if planIsFinal {
		return nil
	}
	return d.checkSpace(ctx, p)
}

// checkSpace asks no space for an open upload of the plan. That was checked when it began, and its
// pages count as used by now.
func (d *stagedDriver) checkSpace(ctx context.Context, p *preparation) error {
	if d.continues(d.upload.directory.Restore, directory.RestoreUploading) {
		return nil
	}
	return p.checkSpace(ctx)
}

// choosePremise protects what clients change during the upload, where the operators have not agreed to lose it.
// A plan that keeps the target's users has a copy of them, which would undo a later revocation. Without --yes
// or a proposal, the restore was allowed only because the target was empty.
func (d *stagedDriver) choosePremise() directory.RestorePremise {
	deletionAgreed := d.Replace || d.Propose != "" || len(d.Proposals) > 0
	switch {
	case d.keepsOwnAccess:
		return directory.SameAccess
	case d.wasEmpty && !deletionAgreed:
		return directory.EmptyTarget
	}
	return directory.NoPremise
}

func (d *stagedDriver) stageCommand() *directory.StageRestore {
	c := &directory.StageRestore{RestoreKeyspaces: *d.command, Premise: d.premise}
	for _, k := range d.plan.keyspaces {
		c.Keyspaces = append(c.Keyspaces, directory.KeyOf([]byte(k.name)))
	}
	return c
}

func (d *stagedDriver) run(ctx context.Context, s *directory.Snapshot) error {
	if d.finishedMeanwhile() {
		d.result.Resumed = true
		d.noteSwitch(d.earlier)
		return nil
	}
	if d.canResume(s.Restore) {
		d.result.Resumed = true
		return d.replaceTarget(ctx, s.Restore.ID)
	}
	d.result.Unchanged = d.changesNothing()
	if d.Propose != "" {
		return d.writeProposal(ctx, s, d.stageCommand())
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

// continues reports whether this run repeats a restore that is in a given phase. r may be nil.
// A run that writes a proposal repeats nothing.
func (d *stagedDriver) continues(r *directory.StagedRestore, phase directory.RestorePhase) bool {
	return d.Propose == "" && r != nil && r.Plan == d.command.Plan && r.Phase == phase
}

// finishedMeanwhile reports whether the restore for which awaitRunning has waited has loaded this run's plan.
func (d *stagedDriver) finishedMeanwhile() bool {
	return d.continues(d.earlier, directory.RestoreFinished)
}

// canResume reports whether r, which may be nil, is an open upload of this plan whose premise suits this run.
// Otherwise the run needs a new approval, which cancels r.
//
// The plan does not imply the premise: keeping the users gives the usual plan if no user has changed since the
// backup. Such a run must not continue an upload that would ignore a revocation.
func (d *stagedDriver) canResume(r *directory.StagedRestore) bool {
	if !d.continues(r, directory.RestoreUploading) {
		return false
	}
	guardsAccessAlike := (r.Premise == directory.SameAccess) == (d.premise == directory.SameAccess)
	premiseIsBroken := r.Premise == directory.EmptyTarget && !d.wasEmpty
	return guardsAccessAlike && !premiseIsBroken
}

// approve submits the operators' approval, and returns its ID.
func (d *stagedDriver) approve(ctx context.Context, s *directory.Snapshot) (wire.Digest, error) {
	p, err := d.signedProposal(s)
	if err != nil {
		return wire.Digest{}, err
	}
	return p.Digest(), d.cluster.Conn.Submit(ctx, p)
}

// checkSigned accepts only a staged restore with the rows, the keyspaces and the premise of this run.
func (d *stagedDriver) checkSigned(c directory.Command) error {
	switch signed := c.(type) {
	case *directory.RestoreKeyspaces:
		return advice.Refuse("write a new one with this binary and --propose, and have it signed", "%s is for a restore that deletes its target first, which this build does not run", d.Proposals[0])
	case *directory.StageRestore:
		if signed.Digest() == d.stageCommand().Digest() && signed.Premise == d.premise {
			return nil
		}
	}
	return d.notThisRestore()
}

// replaceTarget uploads the plan under an approval, and waits for the switch.
func (d *stagedDriver) replaceTarget(ctx context.Context, id wire.Digest) error {
	r := stagedRestore{d.cluster, id}
	d.upload.id = id
	if d.premise == directory.SameAccess {
		d.upload.access = d.compared.accessHashes
	}
	// The renewal counts as a change. A page that is still under way has no effect after a cancellation.
	err := r.whileRenewed(ctx, func() error { return d.uploadPages(outcome.Unrecorded(ctx)) })
	switch {
	case metFullDisks(err) && r.cancel(ctx) == nil:
		return notRestored(makeRoom, "the disks have no space for both copies")
	case err != nil && !r.pastUpload(ctx):
		return &client.Error{Outcome: client.OutcomeUnknown, Err: err, Cause: "the restore is unfinished, and its target still serves its present data (" + causeOf(err) + ")",
			Next: "repeat the command with backup " + d.result.Backup + " to finish it; otherwise it cancels itself"}
	}
	// An upload also fails if the restore was cancelled, or another run has completed it. Group 0 knows which.
	return d.awaitSwitch(ctx, r)
}

// metFullDisks reports whether full disks have refused a page. Only group 0 orders the withdrawal of a refused
// page, because an empty request names no group. In the other groups, the page times out.
func metFullDisks(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return errors.Is(err, client.ErrNoSpace) || ok && e.Cause == control.DisksFull
}

// uploadPages stores all pages beside their keyspaces.
func (d *stagedDriver) uploadPages(ctx context.Context) error {
	u := d.upload
	if err := u.refresh(ctx); err != nil {
		return err
	}
	if err := u.phase(ctx, u.beginner()); err != nil {
		return err
	}
	return u.phase(ctx, u.load)
}

// awaitSwitch hands the restore over to group 0. It returns nil only if the target has the plan's rows.
func (d *stagedDriver) awaitSwitch(ctx context.Context, r stagedRestore) error {
	if err := r.steer(ctx, directory.CompleteRestore); err != nil {
		return endsByItself(err)
	}
	d.upload.count(0)
	ended, err := r.await(ctx, d.plan.bytes)
	switch {
	case err != nil:
		return endsByItself(err)
	case ended.ID != r.id:
		return d.askKeyspacesForOutcome(ctx, r.id)
	case ended.Phase == directory.RestoreCancelled:
		return notRestored("see `tagma doctor`, and repeat the command", ended.Reason)
	}
	d.noteSwitch(ended)
	return nil
}

// askKeyspacesForOutcome is for a restore that a later one has replaced in the directory, which keeps only one.
func (d *stagedDriver) askKeyspacesForOutcome(ctx context.Context, id wire.Digest) error {
	if err := d.upload.query(ctx); err != nil {
		return endsByItself(err)
	}
	if d.plan.keyspaces[0].state.ID != id {
		return notRestored("repeat the command when that has ended", "another restore was approved")
	}
	return nil
}

func (d *stagedDriver) noteSwitch(r *directory.StagedRestore) {
	d.result.Unavailable = time.Duration(r.Ended-r.Closed) * time.Millisecond
}

// endsByItself is the error of a run that could not learn the outcome of its upload.
func endsByItself(err error) error {
	return &client.Error{Outcome: client.OutcomeUnknown, Err: err, Cause: "the upload has ended, and the cluster finishes or cancels the restore by itself (" + causeOf(err) + ")",
		Next: "see `tagma events --kind recovery` for the outcome"}
}

func notRestored(next, reason string) error {
	return advice.Wrap(outcome.ErrWithdrawn, next, "the restore was cancelled and its target is unchanged, because %s", reason)
}
