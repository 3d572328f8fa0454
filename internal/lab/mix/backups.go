package mix

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// backup is one that its command has reported as complete.
type backup struct {
	path      string
	taken     model.Span
	switching bool   // it may have version 2 of the queue
	output    string // names the data that it cannot restore
}

// shelf holds a run's backups. The first is a full one, which nothing deletes.
type shelf struct {
	mu    sync.Mutex
	list  []backup       // oldest first
	begun []begunRestore // likewise
}

// begunRestore is a command that the operator can repeat if the doctor asks for that.
type begunRestore struct {
	args   []string
	target *apps.Dataset
	taken  model.Span
}

func (s *shelf) noteRestore(r begunRestore, o model.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o != model.NotDone { // a restored cluster may have a finished one as unfinished
		s.begun = append(s.begun, r)
	}
}

// repeatRestore repeats the last restore of the target that a text names. No other turn runs meanwhile.
func (t *turn) repeatRestore(ctx context.Context, text string) (err error) {
	for _, x := range slices.Backward(t.backups.begun) {
		if !strings.Contains(text, x.target.Name) {
			continue
		}
		if first := t.backups.list[0]; !exists(t.path(x.args[1])) { // it has been pruned
			x.args, x.taken = slices.Concat([]string{"restore", first.path}, x.args[2:]), first.taken
		}
		end := x.target.Ledger.Restore(x.taken)
		r := t.tagma(ctx, append(x.args, "--yes")...)
		end(r.outcome)
		if err = r.err(); err == nil {
			break
		}
	}
	return err
}

func (s *shelf) add(b backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, b)
}

// kept returns the backups that have not been pruned.
func (s *shelf) kept(dir string) []backup {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.list), func(b backup) bool { return !exists(filepath.Join(dir, b.path)) })
}

func (t *turn) series() string { return "series-" + filepath.Base(t.site.dir) }

func (t *turn) fullBackup(ctx context.Context) error { return t.backUp(ctx, t.unique("backup")) }

// incrementalBackup sometimes uses a new cache, which also leaves the usual one stale.
func (t *turn) incrementalBackup(ctx context.Context) error {
	if t.random.IntN(4) == 0 {
		return t.backUp(ctx, t.series(), "--incremental", "--cache-dir", t.unique("cache"))
	}
	return t.backUp(ctx, t.series(), "--incremental")
}

func (t *turn) takeBackup(ctx context.Context, dir string, flags ...string) (backup, error) {
	b, called := backup{}, model.Now()
	r := t.operate(ctx, append([]string{"backup", dir}, flags...)...)
	if r.code == exitBad {
		return b, model.WayBack.Violated("a backup finds damage in a series that no fault has touched: %v", r.err())
	}
	var printed struct{ Backup string }
	if err := cmp.Or(r.err(), json.Unmarshal([]byte(r.stdout), &printed)); err != nil {
		return b, err
	}
	b.switching = t.ordered.Load()
	b.path, b.taken, b.output = cmp.Or(printed.Backup, dir), model.Since(called), r.text()
	return b, nil
}

// backUp puts a new backup on the shelf.
func (t *turn) backUp(ctx context.Context, dir string, flags ...string) error {
	b, err := t.takeBackup(ctx, dir, flags...)
	if err != nil {
		return err
	}
	t.backups.add(b)
	if t.random.IntN(4) == 0 {
		return t.verify(ctx, b)
	}
	return nil
}

// prune follows a backup, as in a schedule.
func (t *turn) prune(ctx context.Context) error {
	failed := t.as("incremental").incrementalBackup(ctx)
	before := slices.DeleteFunc(t.backups.kept(t.Dir), func(b backup) bool { return filepath.Dir(b.path) != t.series() })
	keep := 1 + t.random.IntN(2)
	r := t.operate(ctx, "backup", "prune", t.series(), "--keep", strconv.Itoa(keep))
	left := slices.DeleteFunc(slices.Clone(before), func(b backup) bool { return !exists(t.path(b.path)) })
	all, _ := fs.Glob(os.DirFS(t.path(t.series())), "[0-9]*") // the pattern is valid
	surplus := len(left) > keep
	if r.outcome == model.NotDone && len(left) < len(before) || r.outcome == model.Done && surplus || len(all) < min(keep, len(before)) {
		return model.Outcomes.Violated("%d of %d backups are left after the command %v has exited with %d", len(left), len(before), r.args, r.code)
	}
	if len(left) > 0 && len(left) < len(before) {
		failed = errors.Join(failed, t.verify(ctx, left[0]))
	}
	return errors.Join(failed, r.err())
}

// verify requires that a backup is intact for as long as it is kept.
func (t *turn) verify(ctx context.Context, b backup) error {
	defer t.start()()
	r := t.tagma(ctx, "verify", b.path)
	if r.code == exitBad && exists(t.path(b.path)) {
		return model.WayBack.Violated("a backup does not verify: %v", r.err())
	}
	return r.err()
}

func (t *turn) restoreKeyspace(ctx context.Context) error {
	return t.restoreAny(ctx, pick(t.random, t.apps.Datasets()[1:]...))
}

func (t *turn) restoreTable(ctx context.Context) error {
	if t.has(apps.Streams) && (t.dynamoCaller != nil || t.random.IntN(3) == 0) {
		return t.restoreStream(ctx)
	}
	return t.restoreAny(ctx, t.apps.Bank)
}

func (t *turn) restoreAny(ctx context.Context, d *apps.Dataset) error {
	b := pick(t.random, t.backups.kept(t.Dir)...)
	if t.random.IntN(4) == 0 {
		return t.restoreCopy(ctx, d, b)
	}
	switch variant := t.random.IntN(4); {
	case variant == 0 && d != t.apps.Vault: // whose restore needs consent for its users
		return t.cancelRestore(ctx, d, b)
	case variant <= 1:
		return t.restore(ctx, d, b, keepAccess)
	case variant == 2:
		return t.restore(ctx, d, b, "--restore-access")
	}
	return t.restore(ctx, d, b)
}

const keepAccess = "--keep-access"

// cancelRestore kills a restore, and cancels it. If that succeeds, the data must be unchanged.
func (t *turn) cancelRestore(ctx context.Context, d *apps.Dataset, b backup) error {
	defer t.start()()
	args := []string{"restore", b.path, "--" + kindOf(d), d.Name}
	end := d.Ledger.Restore(b.taken)
	r := t.interrupt(ctx, append(args, "--yes")...)
	outcome := r.outcome
	if outcome == model.Unknown {
		r = t.operate(ctx, append(args, "--cancel")...)
		if r.code == 0 {
			outcome = model.NotDone
		}
	}
	end(outcome)
	t.backups.noteRestore(begunRestore{args, d, b.taken}, outcome)
	return errors.Join(r.err(), t.apps.Audit(ctx, d))
}

func kindOf(d *apps.Dataset) string {
	if d.IsTable {
		return "table"
	}
	return "keyspace"
}

// restore replaces a dataset. The operator adds --yes when asked to, and so agrees to what the request says.
func (t *turn) restore(ctx context.Context, d *apps.Dataset, b backup, flags ...string) error {
	args := slices.Clip(append([]string{"restore", b.path, "--" + kindOf(d), d.Name}, flags...))
	end := func(model.Outcome) {}
	if d.Ledger.RolledBack(model.Now()) || d.Lossy.Load() { // otherwise the target has data, and nothing may change without --yes
		end = d.Ledger.Restore(b.taken)
	}
	deleted := t.access.users.Revoked()
	r := t.tagma(ctx, args...)
	end(r.outcome)
	if r.code == exitUsage && strings.Contains(r.next(), "--yes") {
		if d == t.apps.Vault && !slices.Contains(flags, keepAccess) {
			agreeIfNamed(&t.access.users, r.text())
			t.access.users.Agree(slices.DeleteFunc(t.access.users.Revoked(), func(name string) bool { return slices.Contains(deleted, name) })...) // too late for the request
		}
		end = d.Ledger.Restore(b.taken)
		r = t.operate(ctx, append(args, "--yes")...)
		end(r.outcome)
	}
	t.backups.noteRestore(begunRestore{args, d, b.taken}, r.outcome)
	if r.outcome == model.Unknown {
		return r.err()
	}
	if d == t.apps.Vault {
		return errors.Join(r.err(), t.apps.Audit(ctx, d), t.auditUsers(ctx))
	}
	return errors.Join(r.err(), t.apps.Audit(ctx, d))
}

// restoreCopy restores a dataset under another name, checks the copy and deletes it.
func (t *turn) restoreCopy(ctx context.Context, d *apps.Dataset, b backup, flags ...string) error {
	c := &apps.Dataset{Client: t.client, Name: t.unique("copy"), IsTable: d.IsTable, User: d.User}
	began := model.Now()
	args := slices.Clip(append([]string{"restore", b.path, "--" + kindOf(d), d.Name, "--as", c.Name}, flags...))
	r := t.operate(ctx, append(args, "--yes")...)
	t.backups.noteRestore(begunRestore{args, c, b.taken}, r.outcome)
	if r.code != 0 {
		return r.err()
	}
	pairs, err := c.Snapshot(ctx)
	if err == nil && !t.site.facts.RolledBack(began) {
		err = t.apps.Judge(d, pairs, b.taken, t.apps.Acknowledged(b.taken))
	}
	return errors.Join(err, t.tagma(ctx, kindOf(c), "delete", c.Name, "--yes").err())
}

// restoreCluster verifies a backup while the old cluster still runs, and then gives that up.
func (t *turn) restoreCluster(ctx context.Context) error {
	b := pick(t.random, t.backups.kept(t.Dir)...)
	if err := t.verify(ctx, b); err != nil {
		return err
	}
	return t.rebuildWith(t.restoringCluster(b))
}

// restoringCluster returns the step of a rebuild that makes the new cluster from a backup.
func (t *turn) restoringCluster(b backup) func(context.Context) (string, error) {
	return func(ctx context.Context) (dir string, _ error) {
		if !exists(t.path(b.path)) {
			b = pick(t.random, t.backups.kept(t.Dir)...)
		}
		dir = filepath.Join(clustersDir, t.unique("restored"))
		if t.random.IntN(3) > 0 || t.restoreByProposal(ctx, b, dir) != nil {
			dir = filepath.Join(clustersDir, t.unique("restored"))
			if err := t.create(ctx, dir, "restore", b.path, "--spare-keys", "--dir", dir, "--operator", t.site.operator()); err != nil {
				return "", model.WayBack.Violated("a backup does not restore: %v", err)
			}
		}
		for _, d := range t.apps.Datasets() {
			d.Ledger.Restore(b.taken)(model.Done)
		}
		end := t.apps.LoseDynamoTable(func(*apps.Dataset) bool { return true })
		t.apps.EndStream()
		end(model.Done)
		t.access.agreeToOldUsers()
		return dir, nil
	}
}

func (s *site) operator() string { return filepath.Join(s.dir, "operator") }

// restoreByProposal takes the steps of a cluster with several operators.
func (t *turn) restoreByProposal(ctx context.Context, b backup, dir string) error {
	file := t.unique("proposal")
	for _, args := range [][]string{
		{"restore", b.path, "--spare-keys", "--dir", dir, "--propose", file},
		{"proposal", "sign", file, "--dir", t.site.operator(), "-w", "simple", "--timeout", "1s"},
		{"restore", b.path, "--dir", dir, "--proposal", file},
	} {
		r := t.tagma(ctx, args...)
		if r.code != 0 {
			return r.err()
		}
	}
	if exists(t.path(dir, "operator")) {
		return nil
	}
	return copyDir(t.path(dir, "operator"), t.path(t.site.operator()))
}
