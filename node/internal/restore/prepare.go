package restore

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/backup"
)

// preparation is the part of a restore that changes nothing, during which the backup is open.
type preparation struct {
	*keyspaceRestore
	saved     savedKeyspaces
	kind      machineid.Kind // of the cluster's machine
	downloads string         // an empty directory for a copy of the target's groups
}

// prepare verifies the backup, makes the plan, and has the driver check the target.
// The plan and the command are final when it returns. A dry run ends here, and has no driver.
func (x *keyspaceRestore) prepare(ctx context.Context, work string) (_ *stagedDriver, err error) {
	copied, downloads := filepath.Join(work, "backup"), filepath.Join(work, "present")
	if err := cmp.Or(asowner.MkdirAll(copied, 0o700), asowner.Mkdir(downloads, 0o700)); err != nil {
		return nil, err
	}
	s, err := backup.Reader{Identities: x.Identities, Anchor: x.Anchor, FewCopies: true, Needs: x.reads}.Open(ctx, x.Backup)(copied)
	if err != nil {
		return nil, err
	}
	saved, running := s.MachineCheck().Owner, x.cluster.Machine(ctx)
	otherMachine := running.Kind != "" && !saved.Accepts(running)
	cannotHaveTable := x.Table != "" && saved.Kind == machineid.Custom
	if otherMachine || cannotHaveTable {
		return nil, advice.Refuse("name a backup of this cluster", "the backup belongs to %s, and the cluster runs %s", saved.Describe(), running.Describe())
	}
	x.result = RestoredKeyspace{Backup: s.Newest.Dir, Time: s.Oldest(), PartialTransactions: s.Partial}
	x.command.Cluster, x.command.Taken = s.Genesis.ID(), time.UnixMilli(s.Oldest()).UTC().Format(time.RFC3339)
	p := &preparation{keyspaceRestore: x, saved: savedKeyspaces{state: s}, kind: cmp.Or(running.Kind, saved.Kind), downloads: downloads}
	defer func() { err = cmp.Or(p.saved.close(), err, asowner.RemoveAll(work)) }()
	if err := p.editDynamoDB(); err != nil {
		return nil, err
	}
	if err := p.makePlan(ctx, p.usualAccess()); err != nil {
		return nil, err
	}
	if running := p.upload.directory.Policy.MachineVersion(); s.MachineVersion > running { // [I14]
		return nil, advice.Refuse(fmt.Sprintf("run `tagma upgrade --machine %d` first, or use an earlier backup", s.MachineVersion),
			"the backup has version %d of the state machine, and the cluster runs version %d", s.MachineVersion, running)
	}
	if running := max(p.upload.directory.Policy.Protocol, protocol.OldestServed); s.Protocol > running { // nodes of the last release would misread its rows
		return nil, advice.Refuse("run `tagma upgrade` first, or use an earlier backup",
			"the backup has protocol version %d, and the cluster runs version %d", s.Protocol, running)
	}
	x.noteOrigin(x.upload.directory)
	if x.DryRun != nil {
		return nil, p.dryRun(ctx)
	}
	d := &stagedDriver{keyspaceRestore: x}
	return d, d.check(ctx, p)
}

// reads reports whether the plan takes a keyspace of the backup.
func (x *keyspaceRestore) reads(keyspace string) bool {
	if home, inTable := shard.HomeOf(keyspace); inTable {
		keyspace = home
	}
	return keyspace == string(x.command.Source)
}

// noteOrigin reports a backup that is not the cluster's own or latest. Whoever can write to a series
// can replace its backups, or delete the newest so that a restore silently takes an older one.
func (x *keyspaceRestore) noteOrigin(s *directory.Snapshot) {
	if x.command.Cluster != x.cluster.Conn.Genesis().ID() {
		x.result.Foreign = x.command.Cluster
	} else if s.LastBackupTime() > x.result.Time {
		x.result.LaterBackup = s.LastBackupTime()
	}
}

// usualAccess leaves the backup's logins out. It returns nil for a custom machine, whose rows
// this package cannot interpret.
func (p *preparation) usualAccess() accessFilter {
	if p.kind == machineid.Custom {
		return nil
	}
	return withoutLogins
}

// makePlan replaces the plan, and reads the directory and the states of the plan's keyspaces.
func (p *preparation) makePlan(ctx context.Context, access accessFilter) error {
	p.plan = restorePlan{spool: p.plan.spool, kind: p.kind, access: access, edits: p.plan.edits}
	add, c := p.plan.addKeyspace, p.command
	if c.Table {
		add = p.plan.addTable
	}
	if err := add(ctx, p.saved.rows, string(c.Source), string(c.Target)); err != nil {
		return err
	}
	c.Plan, c.Bytes = p.plan.list().Root(), p.plan.bytes
	p.result.Keyspaces, p.result.Bytes = len(p.plan.keyspaces), c.Bytes
	return p.upload.query(ctx)
}
