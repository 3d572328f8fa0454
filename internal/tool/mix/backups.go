package mix

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/internal/tool/model"
)

// backup is one that its command has reported as complete.
type backup struct {
	path      string
	taken     model.Span
	transfers int64  // acknowledged before it
	outdated  bool   // it may have the previous protocol version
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
	target *dataset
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
		if !strings.Contains(text, x.target.name) {
			continue
		}
		end := x.target.ledger.Restore(x.taken)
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

func (t *turn) incrementalBackup(ctx context.Context) error {
	return t.backUp(ctx, t.series(), "--incremental")
}

func (t *turn) backUp(ctx context.Context, dir string, flags ...string) error {
	b, called := backup{transfers: t.transferred.Load(), outdated: t.outdated.Load()}, model.Now()
	r := t.operate(ctx, append([]string{"backup", dir}, flags...)...)
	var printed struct{ Backup string }
	if err := cmp.Or(r.err(), json.Unmarshal([]byte(r.stdout), &printed)); err != nil {
		return err
	}
	b.path, b.taken, b.output = cmp.Or(printed.Backup, dir), model.Since(called), r.text()
	t.backups.add(b)
	return nil
}

// prune follows a backup, as in a schedule.
func (t *turn) prune(ctx context.Context) error {
	return errors.Join(t.as("incremental").incrementalBackup(ctx),
		t.operate(ctx, "backup", "prune", t.series(), "--keep", pick(t.random, "1", "2")).err())
}

func (t *turn) restoreKeyspace(ctx context.Context) error {
	return t.restoreAny(ctx, pick(t.random, t.datasets()[1:]...))
}

func (t *turn) restoreTable(ctx context.Context) error { return t.restoreAny(ctx, t.bank) }

func (t *turn) restoreAny(ctx context.Context, d *dataset) error {
	b := pick(t.random, t.backups.kept(t.Dir)...)
	if t.random.IntN(4) == 0 {
		return t.restoreCopy(ctx, d, b)
	}
	return t.restore(ctx, d, b)
}

func (d *dataset) kind() string {
	if d.isTable {
		return "table"
	}
	return "keyspace"
}

// restore replaces a dataset. The operator adds --yes when asked to, and so agrees to what the request says.
func (t *turn) restore(ctx context.Context, d *dataset, b backup) error {
	args := []string{"restore", b.path, "--" + d.kind(), d.name}
	end := func(model.Outcome) {}
	if d.ledger.RolledBack(model.Now()) || t.torn.Load() { // otherwise the target has data, and nothing may change without --yes
		end = d.ledger.Restore(b.taken)
	}
	deleted := t.access.users.Revoked()
	r := t.tagma(ctx, args...)
	end(r.outcome)
	if r.code == exitUsage && strings.Contains(r.next(), "--yes") {
		agreeIfNamed(&t.access.users, r.text())
		t.access.users.Agree(slices.DeleteFunc(t.access.users.Revoked(), func(name string) bool { return slices.Contains(deleted, name) })...) // too late for the request
		end = d.ledger.Restore(b.taken)
		r = t.operate(ctx, append(args, "--yes")...)
		end(r.outcome)
	}
	t.backups.noteRestore(begunRestore{args, d, b.taken}, r.outcome)
	if r.outcome == model.Unknown {
		return r.err()
	}
	if d == t.vault {
		return errors.Join(r.err(), t.audit(ctx, d), t.auditUsers(ctx))
	}
	return errors.Join(r.err(), t.audit(ctx, d))
}

// restoreCopy restores a dataset under another name, checks the copy and deletes it.
func (t *turn) restoreCopy(ctx context.Context, d *dataset, b backup) error {
	c := &dataset{client: t.client, name: t.unique("copy"), isTable: d.isTable, user: d.user}
	began := model.Now()
	args := []string{"restore", b.path, "--" + d.kind(), d.name, "--as", c.name}
	r := t.operate(ctx, append(args, "--yes")...)
	t.backups.noteRestore(begunRestore{args, c, b.taken}, r.outcome)
	if r.code != 0 {
		return r.err()
	}
	pairs, err := c.snapshot(ctx)
	if err == nil && !t.site.facts.RolledBack(began) {
		err = t.judge(d, pairs, b.taken, b.transfers)
	}
	return errors.Join(err, t.tagma(ctx, c.kind(), "delete", c.name, "--yes").err())
}

func (t *turn) restoreCluster(context.Context) error {
	return t.rebuildWith(func(ctx context.Context) (dir string, _ error) {
		b := pick(t.random, t.backups.kept(t.Dir)...)
		dir = filepath.Join(clustersDir, t.unique("restored"))
		if t.random.IntN(3) > 0 || t.restoreByProposal(ctx, b, dir) != nil {
			dir = filepath.Join(clustersDir, t.unique("restored"))
			if err := t.create(ctx, dir, "restore", b.path, "--dir", dir, "--operator", t.site.operator()); err != nil {
				return "", model.WayBack.Violated("a backup does not restore: %v", err)
			}
		}
		for _, d := range t.datasets() {
			d.ledger.Restore(b.taken)(model.Done)
		}
		t.outdated.Store(b.outdated)
		t.access.agreeToOldUsers()
		return dir, nil
	})
}

func (s *site) operator() string { return filepath.Join(s.dir, "operator") }

// restoreByProposal takes the steps of a cluster with several operators.
func (t *turn) restoreByProposal(ctx context.Context, b backup, dir string) error {
	file := t.unique("proposal")
	for _, args := range [][]string{
		{"restore", b.path, "--dir", dir, "--propose", file},
		{"proposal", "sign", file, "--dir", t.site.operator(), "-w", "simple", "--timeout", "1s"},
		{"restore", b.path, "--dir", dir, "--proposal", file},
	} {
		r := t.tagma(ctx, args...)
		if r.code != 0 {
			return r.err()
		}
		for line := range strings.Lines(r.text()) {
			if strings.Contains(line, "revoked") {
				agreeIfNamed(&t.access.clients, line)
			}
		}
	}
	if exists(t.path(dir, "operator")) {
		return nil
	}
	return copyDir(t.path(dir, "operator"), t.path(t.site.operator()))
}
