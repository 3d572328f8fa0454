package recovery

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/transport"
)

const (
	holdRenewal    = directory.MaxHold * time.Millisecond / 6
	backupPoll     = 100 * time.Millisecond
	backupAttempts = 3 // if moves start all the same, because the hold has lapsed
)

// BackupProgress says how far BackupCluster has come.
type BackupProgress struct {
	Moves  int    // that must finish before the copying starts
	Groups int    // to copy
	Copied int    // groups so far; the copies are verified after the last
	Bytes  uint64 // received so far
}

// BackupCluster creates the directory to with a backup of a running cluster, as
// `tagma backup DIR` does. It works for any machine, and needs protocol version 2. The key
// in o must have the backup right, or be an operator's while the threshold is 1.
//
// The backup has every write that was acknowledged before the call. Each keyspace is a
// snapshot, but groups are copied at different times. No move starts meanwhile.
// o.Timeout bounds each step, and each pause of a transfer or of a move that it waits for.
// progress may be nil.
func BackupCluster(ctx context.Context, o client.Options, to string, progress func(BackupProgress)) (s *Salvaged, err error) {
	b := &onlineBackup{addresses: o.Addresses, timeout: cmp.Or(max(o.Timeout, 0), 30*time.Second), tell: progress}
	o.Timeout = b.timeout
	if b.conn, err = admin.Open(o); err != nil {
		return nil, err
	}
	defer b.conn.Close()
	if o.Key == nil {
		if _, _, o.Key, err = files.ReadClient(o.Dir); err != nil {
			return nil, err
		}
	}
	if b.identity, err = transport.NewIdentity(o.Key); err != nil {
		return nil, err
	}
	if known, err := b.conn.Directory(ctx); errors.Is(err, admin.ErrNoDirectory) {
		return nil, advice.Refuse("run `tagma upgrade`, or back up a stopped node with `tagma backup NODE-DIR BACKUP-DIR`", "%w", admin.ErrNoDirectory)
	} else if err != nil {
		return nil, err
	} else if !known.Policy.MayBackUp(b.identity.Key()) {
		return nil, advice.Refuse("create a key with `tagma client add --out DIR --rights backup`, and name DIR with --dir", "this key does not have the backup right")
	}
	for range backupAttempts {
		s = &Salvaged{Genesis: b.conn.Genesis()}
		err = scratch.CreateDir(to, func(work string) error {
			if err := b.copyAll(ctx, work); err != nil {
				return err
			}
			return s.openManifest(work, work)
		})
		if !errors.Is(err, errMoving) && !errors.Is(err, directory.ErrCoverage) {
			break
		}
	}
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		err = advice.Refuse("", "interrupted; no backup was written (%w)", ctx.Err())
	}
	return s.unless(err)
}

// onlineBackup is one run of BackupCluster.
type onlineBackup struct {
	conn      *admin.Conn
	identity  *transport.Identity
	addresses map[int]string
	timeout   time.Duration
	progress  BackupProgress
	tell      func(BackupProgress)
}

func (b *onlineBackup) report() {
	if b.tell != nil {
		b.tell(b.progress)
	}
}

// checkpoint returns a new checkpoint's slot. In group 0 it also sets the hold on moves.
func (b *onlineBackup) checkpoint(ctx context.Context, group, holdMillis uint64) (pbft.Seq, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	r, err := b.conn.Do(ctx, group, &control.Backup{HoldMillis: holdMillis})
	if err != nil { // whatever became of the operation, there is no backup
		return 0, advice.Refuse("see `tagma status`", "group %d did not take a checkpoint: %v", group, err)
	}
	return pbft.Seq(r.Slot), nil
}

// keepHolding renews the hold until release. Failures only cost time: a hold expires
// by itself, and the manifest shows if it did so too early.
func (b *onlineBackup) keepHolding(ctx context.Context) (release func()) {
	holding, stop := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for pause(holding, holdRenewal) == nil {
			_, _ = b.checkpoint(ctx, 0, directory.MaxHold)
		}
	})
	return func() {
		stop()
		renewer.Wait()
		_, _ = b.checkpoint(context.WithoutCancel(ctx), 0, 0)
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// copyAll writes the backup's files into dir.
func (b *onlineBackup) copyAll(ctx context.Context, dir string) error {
	_, err := b.checkpoint(ctx, 0, directory.MaxHold)
	if err == nil || ctx.Err() != nil { // an interrupted request may still have set the hold
		defer b.keepHolding(ctx)()
	}
	if err != nil {
		return err
	}
	s, err := b.awaitMoves(ctx)
	if err != nil {
		return err
	}
	groups := savedGroups(s)
	var m directory.Manifest
	b.progress.Groups = len(groups)
	for _, g := range groups {
		saved, err := b.copyGroup(ctx, g.ID, datadir.GroupDir(dir, g.ID))
		if err != nil {
			return err
		}
		if saved.Ranges = g.Ranges; saved.Certificate.Summary().Served != g.Ranges.Digest() {
			return errMoving
		}
		m, b.progress.Copied = append(m, saved), len(m)+1
		b.report()
	}
	return cmp.Or(b.machine(ctx).Write(dir), files.WriteFile(filepath.Join(dir, files.GenesisFile), b.conn.Genesis().Encode(), 0o644),
		files.WriteFile(filepath.Join(dir, fileManifest), codec.Encode(&m), 0o644))
}

// machine asks group 0 which machine it runs. Without an answer, a restore infers it from the rows.
func (b *onlineBackup) machine(ctx context.Context) machineid.ID {
	root := b.conn.Group(0)
	g := machineid.Group{Config: root.Config(), Members: root.Members(), Identity: b.identity, Addresses: map[int]string{}}
	for seat, id := range root.NodeIDs() {
		g.Addresses[seat] = b.addresses[id]
	}
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	return g.Ask(ctx)
}

// copyGroup fetches a state that is certified after the call began.
func (b *onlineBackup) copyGroup(ctx context.Context, id uint64, dir string) (saved directory.Saved, err error) {
	s, err := b.conn.Directory(ctx)
	if err != nil {
		return saved, err
	}
	d := &download{backup: b, directory: s, group: s.Group(id), began: time.Now(), advanced: time.Now()}
	if d.group == nil {
		return saved, errMoving
	}
	if d.least, err = b.checkpoint(ctx, id, directory.MaxHold); err != nil {
		return saved, err
	}
	if err := cmp.Or(os.MkdirAll(dir, 0o700), storage.SyncDir(storage.Disk(), filepath.Dir(dir))); err != nil {
		return saved, err
	}
	return d.run(ctx, filepath.Join(dir, datadir.RowsDir))
}
