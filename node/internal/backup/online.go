package backup

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/remote"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

const (
	holdRenewal    = directory.MaxHold * time.Millisecond / 6
	backupPoll     = 100 * time.Millisecond
	backupAttempts = 3 // if moves start all the same, because the hold has lapsed
)

// Progress says how far an online backup has come.
type Progress struct {
	Moves  int    // that must finish before the copying starts
	Groups int    // to copy
	Copied int    // groups so far; the copies are verified after the last
	Bytes  uint64 // received so far
}

// Options are those of an online backup.
type Options struct {
	AllowPartialTransactions bool           // hold no transaction back
	Progress                 func(Progress) // may be nil

	EncryptTo []string // age's public keys
	CacheDir  string   // for an incremental backup; empty: tagma in os.UserCacheDir
}

// Full creates a backup of a running cluster in a new directory or at a URL.
func (b Options) Full(ctx context.Context, o client.Options, to string) (s *workcopy.Salvaged, err error) {
	c, err := connect(ctx, o, b)
	if err != nil {
		return nil, err
	}
	defer c.Conn.Close()
	var saved *workcopy.State
	var size int64
	err = c.attempt(ctx, func() (err error) {
		s, size, err = Write(ctx, func(work string) (_ *workcopy.State, err error) {
			if saved, err = c.state(ctx, work, workcopy.Hashed); err != nil {
				return nil, err
			}
			return saved, verifyRows(ctx, saved)
		}, to, b.EncryptTo)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.Unrecorded = c.record(ctx, saved, directory.BackupRecord{Bytes: size})
	return s, nil
}

// verifyRows shows that the passes of a download have left no row of another checkpoint, and missed none.
func verifyRows(ctx context.Context, s *workcopy.State) error {
	return jobs.Each(ctx, jobs.Compare, len(s.Parts), func(_ context.Context, i int) error {
		p := s.Parts[i]
		return groupStore{dir: p.Store.Dir, group: p.Group}.with(func(e *engine.Engine) error {
			if err := e.VerifyRows(nil); err != nil {
				return advice.Refuse(workcopy.TakeAnotherBackup, "the rows of %s are damaged: %w", p.Store.Dir, err)
			}
			return nil
		})
	})
}

// bytesIn returns the size of the files that it can find in a directory.
func bytesIn(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { // the function never fails
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size
}

// runningCluster is the source that downloads from a cluster's members.
type runningCluster struct {
	*remote.Cluster
	partial bool        // see Options
	owner   auth.Signer // of the working copies, so that each pass trusts what the one before has verified; it signs nothing

	// selections is not nil for the groups of which an incremental backup fetches only some rows.
	selections map[uint64]*series.Selection

	mu       sync.Mutex     // while groups are copied
	seeded   map[uint64]int // by group: about how many rows its store has before the download
	progress Progress
	tell     func(Progress)
}

// connect is remote.Dial for a key that may take backups.
func connect(ctx context.Context, o client.Options, b Options) (*runningCluster, error) {
	c, err := remote.Dial(o)
	if err != nil {
		return nil, err
	}
	known, err := c.Conn.Directory(ctx)
	if err == nil && !known.Policy.MayBackUp(c.Identity.Key()) {
		err = advice.Refuse("create a key with `tagma client add --out DIR --rights backup`, and name DIR with --dir", "this key does not have the backup right")
	}
	if err != nil {
		c.Conn.Close()
		return nil, err
	}
	_, owner, _ := ed25519.GenerateKey(nil) // the default source cannot fail
	return &runningCluster{Cluster: c, owner: auth.NewSigner(owner), seeded: map[uint64]int{}, tell: b.Progress, partial: b.AllowPartialTransactions}, nil
}

// attempt repeats a backup that a move has spoilt.
func (c *runningCluster) attempt(ctx context.Context, backUp func() error) (err error) {
	for range backupAttempts {
		if err = backUp(); !errors.Is(err, errMoving) && !errors.Is(err, directory.ErrCoverage) {
			break
		}
	}
	if err != nil && !advice.Unknown(err) && errors.Is(ctx.Err(), context.Canceled) {
		err = errInterrupted(ctx)
	}
	return err
}

// record tells group 0 of a backup that is durable. checked has
// the series that the backup has scrubbed, if any.
func (c *runningCluster) record(ctx context.Context, s *workcopy.State, r directory.BackupRecord, checked ...directory.SeriesDamage) error {
	r.Time, r.Groups = s.Oldest(), len(s.Parts)
	latest, err := c.Conn.Directory(ctx)
	if err != nil {
		return err
	}
	r.ReportDamage(latest.LastBackup, checked...)
	op := &control.BackedUp{BackupRecord: r}
	ctx, cancel := sshagent.WithTimeout(ctx, c.Timeout)
	defer cancel()
	_, err = c.Conn.Do(ctx, 0, op)
	return err
}

func (c *runningCluster) report() { c.advance(0, 0) }

// advance reports that more groups and bytes were copied.
func (c *runningCluster) advance(groups int, bytes uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progress.Copied += groups
	c.progress.Bytes += bytes
	if c.tell != nil {
		c.tell(c.progress)
	}
}

// seed adds to the rows that the next download of a group finds in its store, and returns their number.
func (c *runningCluster) seed(group uint64, rows int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seeded[group] += rows
	return c.seeded[group]
}

// checkpoint returns a new checkpoint's slot. In group 0 it also sets the hold on moves.
func (c *runningCluster) checkpoint(ctx context.Context, group, holdMillis uint64) (message.Seq, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	r, err := c.Conn.Do(ctx, group, &control.Backup{HoldMillis: holdMillis})
	if err != nil {
		return 0, groupFailed(group, "take a checkpoint", err)
	}
	return message.Seq(r.Slot), nil
}

// groupFailed explains a failed request without its own advice: whatever became of the operation,
// there is no backup, and the command is safe to repeat.
func groupFailed(group uint64, step string, err error) error {
	cause, _ := advice.Split(err)
	return advice.Refuse("see `tagma status`", "group %d did not %s: %s", group, step, cause)
}

// keepHolding renews the hold until release. Failures only cost time: a hold expires
// by itself, and the manifest shows if it did so too early.
func (c *runningCluster) keepHolding(ctx context.Context) (release func()) {
	holding, stop := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for async.Sleep(holding, holdRenewal) {
			_, _ = c.checkpoint(ctx, 0, directory.MaxHold)
		}
	})
	return func() {
		stop()
		renewer.Wait()
		_, _ = c.checkpoint(context.WithoutCancel(ctx), 0, 0)
	}
}

// state yields a state that has every write acknowledged before the call. The learners have compared
// each tree node and row with a certificate as it arrived.
func (c *runningCluster) state(ctx context.Context, work string, trust workcopy.Trust) (*workcopy.State, error) {
	m, err := c.copyAll(ctx, work)
	if err != nil {
		return nil, err
	}
	check, err := datadir.NewMachineCheck(work, nil)
	if err != nil {
		return nil, err
	}
	check.Recorded = c.Machine(ctx)
	if check.Owner = check.Recorded; check.Owner.NeedsProgram() {
		check.Bumps = machineid.Bumps.Ask(ctx, c.Conn.Group(0))
	}
	m.trust, m.selections = trust, c.selections
	return m.load(ctx, c.Conn.Genesis(), check, work, work)
}

// copyAll stores every group in dir, while it keeps moves from starting.
func (c *runningCluster) copyAll(ctx context.Context, dir string) (*manifest, error) {
	_, err := c.checkpoint(ctx, 0, directory.MaxHold)
	if err == nil || ctx.Err() != nil { // an interrupted request may still have set the hold
		defer c.keepHolding(ctx)()
	}
	if err != nil {
		return nil, err
	}
	s, err := c.awaitMoves(ctx)
	if err != nil {
		return nil, err
	}
	if c.partial {
		return c.copyGroups(ctx, s, dir, nil)
	}
	return c.copyWhole(ctx, s, dir)
}

// copyGroups stores the saved groups of a directory in dir. pinned may be nil.
func (c *runningCluster) copyGroups(ctx context.Context, s *directory.Snapshot, dir string, pinned *pins) (*manifest, error) {
	groups := savedGroups(s)
	m, slots := make(directory.Manifest, len(groups)), make([]message.Seq, len(groups))
	c.progress.Groups, c.progress.Copied = len(groups), 0
	return &manifest{groups: m, slots: slots, partial: c.partial}, jobs.Each(ctx, jobs.Download, len(groups), func(ctx context.Context, i int) (err error) {
		g := groups[i]
		if m[i], slots[i], err = c.copyGroup(ctx, g.ID, datadir.GroupDir(dir, g.ID), pinned.take(g.ID)); err != nil {
			return err
		}
		if m[i].Ranges = g.Ranges; m[i].Certificate.Summary().Served != g.Ranges.Digest() {
			return errMoving
		}
		c.advance(1, 0)
		return nil
	})
}

// copyGroup fetches the pinned state or a later one, and returns its slot. If pinned is nil, the
// state is certified after the call began.
func (c *runningCluster) copyGroup(ctx context.Context, id uint64, dir string, pinned *pin) (saved directory.Saved, _ message.Seq, err error) {
	s, err := c.Conn.Directory(ctx)
	if err != nil {
		return saved, 0, err
	}
	d := &download{cluster: c, directory: s, group: s.Group(id), sharing: max(copyingGroups, min(jobs.Count(ctx), len(s.Groups))), began: time.Now(), advanced: time.Now()}
	if d.group == nil {
		return saved, 0, errMoving
	}
	if pinned != nil {
		d.least, d.pinned = pinned.least, pinned.certificate
	} else if d.least, err = c.checkpoint(ctx, id, directory.MaxHold); err != nil {
		return saved, 0, err
	}
	if err := cmp.Or(asowner.MkdirAll(dir, 0o700), storage.SyncDir(storage.Disk(), filepath.Dir(dir))); err != nil {
		return saved, 0, err
	}
	saved, err = d.run(ctx, filepath.Join(dir, datadir.RowsDir))
	return saved, d.held, err
}

// errInterrupted is the error of a backup whose context has ended.
func errInterrupted(ctx context.Context) error {
	return advice.Refuse("", "interrupted; no backup was written (%w)", ctx.Err())
}
