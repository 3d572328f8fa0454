package restore

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// adoptDeleteFirstPlan replaces the usual plan by that of an earlier delete-first restore of the target,
// if there is one and this backup yields it. Only chooseProtocol calls it.
//
// The cluster stores only the root of an approved plan, and one backup can yield several plans: with the users
// that were kept, with the larger pages of a key file at protocol version 3, or with the logins
// that release v0.3 restored. This function makes each candidate, until one has the root.
//
// For example, v0.3 began to restore "shop" and was killed. The usual plan has no logins, so its root differs
// from the one that "shop" reports. The plan with logins and larger pages has that root, and is adopted.
func (p *preparation) adoptDeleteFirstPlan(ctx context.Context) (err error) {
	access, begun := p.usualAccess(), p.plan.keyspaces[0].state
	usersAreDeleted := begun.Unfinished() && access != nil // a custom machine has none
	if usersAreDeleted {
		p.kept, err = readKept(p.options.Dir, begun.Plan)
		switch {
		case err != nil:
			return err
		case p.kept != nil:
			return p.resumeKept(ctx, begun)
		case p.KeepAccess && !p.Cancel:
			return advice.Refuse("use the operator directory with which it began, or leave out --keep-access", "an unfinished restore has deleted the users of %s, and %s has no copy of them", p.targetName(), p.options.Dir)
		}
	}
	root, ok := p.awaitedPlan(begun)
	if !ok || root == p.command.Plan {
		return nil
	}
	if found, err := p.findPlan(ctx, access, root); err != nil || found {
		return err
	}
	if usersAreDeleted {
		if found, err := p.findPlan(ctx, nil, root); err != nil || found { // with the logins
			p.result.Rights = "the backup's logins, because an earlier release began this restore"
			return err
		}
	}
	return p.makePlan(ctx, access)
}

// awaitedPlan returns the root of the delete-first restore that this run may be meant to carry out. That is the
// target's unfinished restore, or else the one in the files of --proposal, or else an unused approval.
func (p *preparation) awaitedPlan(begun control.RestoreState) (root wire.Digest, ok bool) {
	if begun.Unfinished() {
		return begun.Plan, true
	}
	s := p.upload.directory
	if signed, err := admin.ReadProposal(p.Proposals...); err == nil && signed != nil { // readSigned reports the error
		c, deletesFirst := signed.Command.(*directory.RestoreKeyspaces)
		if deletesFirst && !p.KeepAccess && !protocol.Has(s.Protocol(), protocol.StagedRestores) {
			return c.Plan, true
		}
	}
	grant := s.Policy.Restore
	unused := grant.ID != begun.ID && grant.Covers(p.command.Target, time.Now().UnixMilli())
	// A new approval must not inherit pages that an SSH agent cannot sign.
	wantsOwnApproval := p.Propose != "" || len(p.Proposals) > 0 || p.KeepAccess
	return grant.Plan, unused && !wantsOwnApproval
}

// resumeKept accepts only the same plan, because the kept access may not fit another backup's shards.
func (p *preparation) resumeKept(ctx context.Context, begun control.RestoreState) error {
	if found, err := p.findPlan(ctx, p.kept.rows, begun.Plan); err != nil || found {
		return err
	}
	return advice.Refuse("name that backup, or give up the kept users by deleting "+keptPath(p.options.Dir, begun.Plan),
		"the unfinished restore of %s keeps its users, and began with another backup than %s", p.targetName(), p.result.Backup)
}

// findPlan makes the plan that has a root, if one way to cut the pages gives it. Before protocol 4, that
// way depended on the release and on the kind of key. If it finds none, the caller must make another plan.
func (p *preparation) findPlan(ctx context.Context, access accessFilter, root wire.Digest) (found bool, _ error) {
	usual := p.plan.signable
	for _, signable := range []bool{usual, !usual} {
		p.plan.signable = signable
		if err := p.makePlan(ctx, access); err != nil || p.command.Plan == root {
			return err == nil, err
		}
	}
	p.plan.signable = usual
	return false, nil
}
