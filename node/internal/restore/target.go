package restore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/remote"
)

// This file has the checks of the target. They only read, and they all come before the approval.

// inspectTarget notes whether the target stores anything. For a table, it lists the keyspaces of each group.
func (p *preparation) inspectTarget(ctx context.Context) error {
	conn, s, target := p.cluster.Conn, p.upload.directory, p.command.Target
	k, err := conn.Keyspace(ctx, s.Owner(target).ID, target)
	if err != nil {
		return err
	}
	if !p.command.Table {
		p.wasEmpty = k.Bytes <= 0
		return nil
	}
	hasData := false
	for _, g := range s.LiveGroups() {
		list, err := conn.Keyspaces(ctx, g.ID, g.Ranges)
		if err != nil {
			return err
		}
		hasData = hasData || slices.ContainsFunc(list, func(k control.KeyspaceUsage) bool { return strings.HasPrefix(k.Name, string(target)) })
	}
	p.wasEmpty = !hasData
	return nil
}

// checkSpace refuses a plan that does not fit on the nodes' disks. A proposal needs no space yet.
func (p *preparation) checkSpace(ctx context.Context) error {
	if p.Propose != "" {
		return nil
	}
	return p.plan.checkSpace(ctx, p.cluster, p.upload.directory)
}

// compareTarget finds out whether any key would change, and decides which users and roles the target gets
// (presentaccess.go). Unless those are the backup's, it makes a new plan.
func (p *preparation) compareTarget(ctx context.Context) (err error) {
	switch {
	case p.kind != machineid.KeyValue && p.KeepAccess:
		return advice.Refuse("leave it out, and repeat the later changes of users afterwards", "--keep-access must read the present users, which needs the built-in key-value machine")
	case p.kind != machineid.KeyValue:
		p.result.Rights = "any users and rights that the custom state machine keeps there"
		return nil
	}
	var now presentAccess
	compare := func(present *savedKeyspaces) (err error) {
		now, err = p.compareWith(ctx, present)
		return err
	}
	if halfLoaded := p.plan.keyspaces[0].state.Unfinished(); p.wasEmpty || halfLoaded {
		err = compare(nil)
	} else {
		err = p.withPresent(ctx, p.upload.directory, p.plan.groups(p.upload.directory), compare)
	}
	if err != nil {
		return p.listAllRights(ctx, err)
	}
	if p.kept, err = (accessChooser{preparation: p}).choose(now); err != nil || p.kept == nil {
		return err
	}
	return p.makePlan(ctx, p.kept.rows)
}

// compareWith compares the plan with a download of the target's groups, which is nil if the target is empty.
func (p *preparation) compareWith(ctx context.Context, present *savedKeyspaces) (_ presentAccess, err error) {
	if p.compared, err = p.plan.compare(ctx, present); err != nil {
		return presentAccess{}, err
	}
	return accessChooser{p, present}.read(ctx)
}

// changesNothing reports whether the target is known to have the plan's keys and users already.
// A restore would then only destroy the target's history.
func (x *keyspaceRestore) changesNothing() bool {
	return !x.stopsDeletions && x.compared.sameKeys && (x.compared.sameRules || x.keepsOwnAccess)
}

// listAllRights replaces a failed comparison, if the restore may do without it.
func (p *preparation) listAllRights(ctx context.Context, uncompared error) (err error) {
	if err := (accessChooser{preparation: p}).chooseUnread(ctx, uncompared); err != nil {
		return err
	}
	if !p.wasEmpty {
		p.result.Uncompared = uncompared
	}
	p.compared, err = p.plan.compare(ctx, nil)
	p.result.Rights = cmp.Or(p.result.Rights, p.compared.rights())
	return err
}

// withPresent downloads whole groups, because an operator's key cannot read single keyspaces.
func (p *preparation) withPresent(ctx context.Context, s *directory.Snapshot, groups []*directory.Group, use func(*savedKeyspaces) error) error {
	reader, err := p.dialReader(s)
	if err != nil {
		return err
	} else if reader != p.cluster {
		defer reader.Conn.Close()
	}
	if !p.KeepAccess {
		if err := checkDownload(ctx, p.cluster, groups, p.downloads); err != nil {
			return err
		}
	}
	work, err := asowner.MkdirTemp(p.downloads, "groups")
	if err != nil {
		return err
	}
	state, err := backup.Present(ctx, reader, groups, work)
	if err != nil {
		return err
	}
	present := &savedKeyspaces{state: state}
	err = use(present)
	return cmp.Or(present.close(), err, asowner.RemoveAll(work))
}

// dialReader returns a connection whose key may download groups.
func (p *preparation) dialReader(s *directory.Snapshot) (*remote.Cluster, error) {
	if s.Policy.MayBackUp(p.cluster.Identity.Key()) {
		return p.cluster, nil
	}
	if p.Reader != "" {
		_, g, key, err := files.ReadClient(p.Reader)
		if err == nil && g.ID() == p.cluster.Conn.Genesis().ID() && s.Policy.MayBackUp(key.Public()) {
			o := p.options
			o.Dir, o.Genesis, o.Key = p.Reader, nil, nil
			return remote.Dial(o)
		}
	}
	return nil, advice.Refuse("give --dir the directory of a client with the backup right, and --operator the operator's", "no single operator may read the target while the threshold is above 1")
}
