package restore

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// A backup has the users of its time, including those who have been deleted since, and it may be older than
// `auth enable`. A restore must let none of them read, unless the operator gives --restore-access.
// The first rule that applies decides whose users and roles the restored data gets:
//
//  1. A target that exists keeps its own. If that would leave protected data open, the restore is refused.
//  2. A copy under another name gets those that its original has now, without their logins.
//  3. Otherwise only the backup has any. They return once the operator has seen their names (approval.go).
//
// If rule 2 or 3 would create an open table in a protected keyspace, the table gets that keyspace's root user instead.
// No rule applies to a target whose users were deleted by a restore that never finished, because nobody chose to give them up.
//
// For example, "shop" has the users ann and bob on Monday, and ann is deleted on Tuesday. Monday's backup is then
// restored with bob alone, both over "shop" and as "copy". Ann returns only if "shop" itself has been deleted.

const orRestoreAccess = "add --restore-access to take the backup's users and roles, including any that were deleted since"

// datasetAccess is the present access of a keyspace or a table. It is zero if that does not exist.
type datasetAccess struct {
	exists bool
	home   accessRows // of the keyspace itself, or of the table's home
	shard  accessRows // of one of the table's shards, which all have the same; in a keyspace it equals home
}

func (d datasetAccess) enabled() bool { return d.home.enabled() && d.shard.enabled() }

// rootOnly returns the access of a table that only the root user of this keyspace can use.
func (d datasetAccess) rootOnly() datasetAccess {
	root := accessRows{head: d.home.head}
	for _, r := range d.home.rows {
		if bytes.Equal(r.Key, userKey(kv.Root)) {
			root.rows = append(root.rows, r)
		}
	}
	return datasetAccess{exists: true, home: root, shard: root}
}

// presentAccess is what the rules above need to know of the running cluster.
type presentAccess struct {
	target   datasetAccess
	original datasetAccess // of a copy; it may be zero if the original has no users or roles
	keyspace datasetAccess // of a new table that may be open; likewise
}

// accessChooser applies those rules to one plan, after its comparison with the target.
type accessChooser struct {
	*preparation
	downloaded *savedKeyspaces // the target's groups, or nil
}

// hasOriginal reports whether the restore makes a copy of something that this cluster may still have.
func (c accessChooser) hasOriginal() bool {
	return !bytes.Equal(c.command.Source, c.command.Target) && c.result.Foreign == (wire.Digest{})
}

// inBackup reports whether the saved access of any keyspace of the plan meets a condition.
func (c accessChooser) inBackup(condition func(accessRows) bool) bool {
	return slices.ContainsFunc(c.plan.keyspaces, func(k *plannedKeyspace) bool {
		head, _ := k.saved.Get(headKey)
		return condition(accessRows{head: head})
	})
}

// lostUsers reports whether the target's last restore has deleted it with its users, and has not finished.
// Only a directory.RestoreKeyspaces leaves a keyspace in such a state.
func (c accessChooser) lostUsers() bool {
	last := c.plan.keyspaces[0].state
	return last.Unfinished() || last.Stage == control.RestoreCancelled
}

// read downloads further groups only where a cheaper question leaves doubt.
func (c accessChooser) read(ctx context.Context) (now presentAccess, err error) {
	if c.RestoreAccess {
		return now, nil
	}
	if c.downloaded != nil {
		if now.target, err = c.readDataset(ctx, string(c.command.Target), c.command.Table); err != nil {
			return now, err
		}
	}
	source := string(c.command.Source)
	if c.hasOriginal() && !now.target.enabled() && !c.hasNoRules(ctx, source) {
		if now.original, err = c.readDataset(ctx, source, c.command.Table); err != nil {
			return now, err
		}
	}
	mayBeOpen := !now.original.enabled() && (now.original.exists || !c.inBackup(accessRows.enabled))
	if c.command.Table && !now.target.exists && mayBeOpen && !c.isOpen(ctx, c.Keyspace) {
		now.keyspace, err = c.readDataset(ctx, c.Keyspace, false)
	}
	return now, err
}

// readDataset reads a keyspace, or the table that has its home there.
func (c accessChooser) readDataset(ctx context.Context, name string, isTable bool) (d datasetAccess, err error) {
	err = c.withKeyspace(ctx, name, func(present *savedKeyspaces) error {
		plane, err := present.plane(name)
		if err != nil {
			return err
		}
		rows, usage := plane.Keyspace([]byte(name))
		if usage.Deleting || usage.Bytes <= 0 {
			return nil
		}
		home := readAccess(name, rows)
		if !isTable {
			d = datasetAccess{exists: !home.locked(), home: home, shard: home}
		} else if table, ok := readDescriptor(rows, name); ok {
			d, err = accessChooser{c.preparation, present}.readTable(ctx, table, home)
		}
		return err
	})
	return d, err
}

// readTable skips shards that were deleted or lost. A shard that has split keeps its users up to date.
func (c accessChooser) readTable(ctx context.Context, table shard.Table, home accessRows) (d datasetAccess, _ error) {
	d = datasetAccess{exists: true, home: home}
	if !home.hasRules() {
		return d, nil
	}
	for _, name := range table.RootNames() {
		root, err := c.readDataset(ctx, name, false)
		if err != nil || root.home.hasRules() || !home.enabled() {
			d.shard = root.home
			return d, err
		}
	}
	return datasetAccess{}, nil
}

// withKeyspace calls use with a download that has a keyspace's group.
func (c accessChooser) withKeyspace(ctx context.Context, name string, use func(*savedKeyspaces) error) error {
	if c.downloaded != nil && c.downloaded.partOf(name) >= 0 {
		return use(c.downloaded)
	}
	s := c.upload.directory
	return c.withPresent(ctx, s, []*directory.Group{s.Owner([]byte(name))}, use)
}

// choose returns the access for each keyspace of the plan, or nil if they get the backup's. It notes the outcome in the result.
func (c accessChooser) choose(now presentAccess) (keptAccess, error) {
	protected := c.inBackup(accessRows.enabled) || now.original.enabled()
	targetHasRules := now.target.home.hasRules() || slices.ContainsFunc(c.compared.access, accessRows.hasRules)
	switch {
	case c.RestoreAccess:
	case c.lostUsers() && !now.target.enabled() && !c.KeepAccess:
		return nil, advice.Refuse(orRestoreAccess+"; the data is then open if it was when the backup was taken",
			"an unfinished restore has deleted the users of %s, so they cannot be kept", c.targetName())
	case now.target.exists && protected && !now.target.enabled() && !c.KeepAccess:
		return nil, c.refuseToOpen(c.targetName())
	case now.target.exists && !targetHasRules && !c.inBackup(accessRows.hasRules) && !c.KeepAccess:
		// No users are at stake, so the restore needs no premise, which the split of a shard would break.
	case now.target.exists && !c.compared.known:
		return nil, advice.Refuse("repeat the command in a moment", "a part of %s is being deleted", c.targetName())
	case now.target.exists:
		c.keepsOwnAccess = true
		return c.spread(now.target, c.compared.access), nil
	case slices.ContainsFunc(c.compared.access[1:], accessRows.enabled):
		return nil, advice.Refuse(orRestoreAccess, "only some shards of %s are left, so its users cannot be kept", c.targetName())
	case now.keyspace.enabled():
		c.result.Access = fmt.Sprintf("the table is protected like keyspace %q: its only user is root, with the same password", c.Keyspace)
		return c.spread(now.keyspace.rootOnly(), nil), nil
	case now.original.home.hasRules() && protected && !now.original.enabled() && !c.KeepAccess:
		return nil, c.refuseToOpen("the original, whose users a copy gets,")
	case now.original.home.hasRules():
		c.result.Access = "the copy has the present users, passwords and roles of its original, and no logins"
		return c.spread(now.original, nil), nil
	case c.KeepAccess:
		return nil, advice.Refuse("leave it out", "--keep-access has nothing to keep: %s is empty, or is being deleted", c.targetName())
	}
	if c.result.Rights == "" {
		c.result.Rights = c.compared.rights()
	}
	return nil, nil
}

func (c accessChooser) refuseToOpen(what string) error {
	return advice.Refuse("run `tagma auth enable` there first; or "+orRestoreAccess+"; or add --keep-access to leave the data open",
		"the data needs a login, but %s has authentication disabled", what)
}

// spread gives the access of a dataset to each keyspace of the plan. own is the present access of those keyspaces,
// which takes precedence, or nil if the dataset is not the target.
func (c accessChooser) spread(from datasetAccess, own keptAccess) (all keptAccess) {
	if own == nil {
		from.home, from.shard = from.home.withoutLogins(), from.shard.withoutLogins()
	}
	for i, k := range c.plan.keyspaces {
		switch {
		case own != nil && own[i].hasRules():
			all = append(all, own[i])
		case i == 0:
			all = append(all, from.home.movedTo(k.name))
		default:
			all = append(all, from.shard.movedTo(k.name))
		}
	}
	return all
}

// chooseUnread decides whether a restore may go on with the backup's users, although the present ones could not be read.
func (c accessChooser) chooseUnread(ctx context.Context, unread error) error {
	if c.KeepAccess || ctx.Err() != nil {
		return unread
	}
	if c.RestoreAccess || c.isApproved() || c.noUsersAtStake(ctx) {
		return nil
	}
	cause, next := advice.Split(unread)
	if next == "" {
		next = "repeat the command"
	}
	return advice.Wrap(unread, next+"; or "+orRestoreAccess, "cannot read the users that %s must have: %s", c.targetName(), cause)
}

// isApproved reports whether the operators have already decided on the users, by signing for a plan. The driver checks that it is this one.
func (c accessChooser) isApproved() bool {
	s := c.upload.directory
	staged := (&stagedDriver{keyspaceRestore: c.keyspaceRestore}).continues(s.Restore, directory.RestoreUploading)
	return c.Propose == "" && (len(c.Proposals) > 0 || staged)
}

func (c accessChooser) noUsersAtStake(ctx context.Context) bool {
	return !c.lostUsers() && !c.inBackup(accessRows.hasRules) && c.hasNoRules(ctx, string(c.command.Target)) &&
		(!c.hasOriginal() || c.hasNoRules(ctx, string(c.command.Source))) &&
		(!c.command.Table || c.isOpen(ctx, c.Keyspace))
}

// hasNoRules reports whether a keyspace is known never to have had a user or a role.
func (c accessChooser) hasNoRules(ctx context.Context, keyspace string) bool {
	const unchanged = 1 // AccessReply.Rules before the first change
	status, known := c.status(ctx, keyspace)
	return known && (status.Rules == unchanged || status.Dropped())
}

// isOpen reports whether a keyspace is known to need no login.
func (c accessChooser) isOpen(ctx context.Context, keyspace string) bool {
	status, known := c.status(ctx, keyspace)
	return known && !status.Enabled
}

// status asks with the key of the Reader, because an operator's cannot. It needs no login and no backup right.
func (c accessChooser) status(ctx context.Context, keyspace string) (_ kv.AccessReply, known bool) {
	if c.Reader == "" {
		return kv.AccessReply{}, false
	}
	_, g, key, err := files.ReadClient(c.Reader)
	if err != nil || g.ID() != c.cluster.Conn.Genesis().ID() || c.upload.directory.Policy.Client(key.Public()) == nil {
		return kv.AccessReply{}, false
	}
	o := c.options
	o.Dir, o.Genesis, o.Key = c.Reader, nil, nil
	reader, err := client.Open(o)
	if err != nil {
		return kv.AccessReply{}, false
	}
	defer reader.Close()
	result, err := reader.Keyspace(keyspace).Execute(ctx, kv.Access{Do: kv.AccessStatus})
	status, ok := result.Reply.(kv.AccessReply)
	return status, ok && err == nil
}
