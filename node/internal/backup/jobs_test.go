package backup_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/backup"
)

// barrier holds the jobs of a step back until as many have started as the test expects, and records the most that ran at once.
type barrier struct {
	want int

	mu      sync.Mutex
	running int
	full    map[context.Context]chan struct{} // by the context that the jobs of one step share
	most    map[jobs.Step]int
}

func (b *barrier) enter(ctx context.Context, step jobs.Step, n int) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.full[ctx] == nil {
		b.full[ctx] = make(chan struct{})
	}
	b.running++
	b.most[step] = max(b.most[step], b.running)
	select {
	case <-b.full[ctx]:
	default:
		if b.running == min(b.want, n) {
			close(b.full[ctx])
		}
	}
	return b.full[ctx]
}

func (b *barrier) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running--
}

func (b *barrier) observe(ctx context.Context, step jobs.Step, _, n int, job func() error) error {
	defer b.leave()
	select {
	case <-b.enter(ctx, step, n):
		return job()
	case <-ctx.Done():
		return fmt.Errorf("fewer than %d jobs have reached the step %s: %w", b.want, step, ctx.Err())
	}
}

// requireJobs runs a command with count jobs, and requires that it has exactly these steps, each with that many at once.
func requireJobs(t *testing.T, name string, count int, command func(context.Context) error, steps ...jobs.Step) {
	t.Helper()
	b := &barrier{want: count, full: map[context.Context]chan struct{}{}, most: map[jobs.Step]int{}}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience())
	defer cancel()
	err := command(jobs.WithObserver(jobs.With(ctx, count), b.observe))
	want := map[jobs.Step]int{}
	for _, step := range steps {
		want[step] = count
	}
	if err != nil || !maps.Equal(b.most, want) {
		t.Fatalf("%s with %d jobs has run %v at once, want %v: %v", name, count, b.most, want, err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestCommandsRunAsManyJobsAsTold(t *testing.T) {
	testenv.Slow(t)
	const groups = 8
	operator, keyspaces := startManyGroups(t, groups)
	counts := []int{groups}
	if testenv.CurrentTier() != testenv.Quick {
		counts = []int{1, 3, groups}
	}
	for _, count := range counts {
		dir := t.TempDir()
		full, series, options := filepath.Join(dir, "full"), filepath.Join(dir, "series"), backup.Options{CacheDir: t.TempDir()}
		requireJobs(t, "a full backup", count, func(ctx context.Context) error { return errorOf(options.Full(ctx, operator, full)) },
			jobs.Download, jobs.Verify, jobs.Compare, jobs.Checksum)
		must(options.Incremental(t.Context(), operator, series))
		requireJobs(t, "an incremental backup", count, func(ctx context.Context) error { return errorOf(options.Incremental(ctx, operator, series)) },
			jobs.Seed, jobs.Download, jobs.Verify, jobs.Extend)
		requireJobs(t, "the check of a series", count, func(ctx context.Context) error { return errorOf(backup.List(ctx, series, true)) }, jobs.Checksum)
		requireJobs(t, "a verification", count, func(ctx context.Context) error {
			return errorOf(node.RestoreContext(ctx, nil, full, node.NewCluster{DryRun: true, ListContents: true}))
		}, jobs.Verify, jobs.Checksum, jobs.List)
		restored := node.NewCluster{Dir: filepath.Join(dir, "restored"), Operator: operator.Dir, Rehearsal: true, ListContents: true}
		requireJobs(t, "a restore", count, func(ctx context.Context) error {
			s, err := node.RestoreContext(ctx, nil, series, restored)
			if err == nil && len(s.Contents.Datasets) != len(keyspaces) {
				return fmt.Errorf("the state has only %v", s.Contents.Datasets)
			}
			return err
		}, jobs.Verify, jobs.List, jobs.Edit, jobs.Install)
	}
}

func TestRestoreOfATableUploadsToManyGroupsAtOnce(t *testing.T) {
	testenv.FullTier(t)
	const count = jobs.Few + 1
	operator, _ := startManyGroups(t, 10)
	app := testcluster.Connect(t, client.Options{Dir: filepath.Join(operator.Dir, "..", "client")}).Keyspace("shop")
	table := must(app.CreateTable(t.Context(), "orders", client.TableOptions{TableLayout: client.TableLayout{Shards: 64}}))
	for i := range 200 {
		_, _, err := table.Put(t.Context(), kv.Put{Key: fmt.Append(nil, i)})
		must(0, err)
	}
	full := filepath.Join(t.TempDir(), "full")
	must(backup.Options{}.Full(t.Context(), operator, full))
	requireJobs(t, "the restore of a table", count, func(ctx context.Context) error {
		r := node.KeyspaceRestore{Backup: full, Keyspace: "shop", Table: "orders", As: "copy"}
		r.Reader = filepath.Join(operator.Dir, "..", "client") // which finds that there are no users to download
		return errorOf(node.RestoreKeyspace(ctx, operator, r))
	}, jobs.Verify, jobs.Checksum, jobs.Upload)
}

// failing returns a context in which the third job of a step calls fail instead, once.
func failing(ctx context.Context, step jobs.Step, fail func() error) context.Context {
	var failed atomic.Bool
	return jobs.WithObserver(ctx, func(_ context.Context, at jobs.Step, i, _ int, job func() error) error {
		if at == step && i == 2 && !failed.Swap(true) {
			return fail()
		}
		return job()
	})
}

func TestFailureOfOneJobLeavesNothing(t *testing.T) {
	testenv.FullTier(t)
	operator, _ := startManyGroups(t, 8)
	saved, failure := filepath.Join(t.TempDir(), "saved"), errors.New("this group has failed")
	must(backup.Options{}.Full(t.Context(), operator, saved))
	takeBackup := func(ctx context.Context, to string) error { return errorOf(backup.Options{}.Full(ctx, operator, to)) }
	restore := func(ctx context.Context, to string) error {
		return errorOf(node.RestoreContext(ctx, nil, saved, node.NewCluster{Dir: to, Operator: operator.Dir, Rehearsal: true}))
	}
	for step, command := range map[jobs.Step]func(context.Context, string) error{
		jobs.Download: takeBackup, jobs.Compare: takeBackup, jobs.Checksum: takeBackup, jobs.Verify: restore, jobs.Edit: restore, jobs.Install: restore,
	} {
		ctx, cancel := context.WithCancel(jobs.With(t.Context(), 4))
		for _, want := range []error{failure, context.Canceled} {
			dir := t.TempDir()
			err := command(failing(ctx, step, func() error {
				if !errors.Is(want, failure) {
					cancel()
				}
				return want
			}), filepath.Join(dir, "result"))
			if left := must(os.ReadDir(dir)); !errors.Is(err, want) || len(left) > 0 {
				t.Errorf("%s: %q has become %v, and left %v", step, want, err, left)
			}
		}
		cancel()
	}
}

func TestVerificationThatFillsTheDiskGoesOnWithOneJob(t *testing.T) {
	testenv.FullTier(t)
	operator, keyspaces := startManyGroups(t, 10)
	series := filepath.Join(t.TempDir(), "series")
	must(backup.Options{CacheDir: t.TempDir()}.Incremental(t.Context(), operator, series))
	full := func() error { return syscall.ENOSPC }
	r := backup.Reader{FewCopies: true, Needs: func(keyspace string) bool { return slices.Index(keyspaces, keyspace) == 9 }}
	s := must(r.Open(failing(t.Context(), jobs.Verify, full), series)(t.TempDir()))
	if _, err := os.Stat(s.Part(9).Store.Path()); err != nil || countCopies(s) != 9 {
		t.Errorf("%d copies are kept, want the first eight and the one that is needed: %v", countCopies(s), err)
	}
	if _, err := r.Open(failing(jobs.With(t.Context(), 4), jobs.Verify, full), series)(t.TempDir()); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("with a number that the operator has chosen, the error is %v", err)
	}
}
