package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
)

const (
	// Around the switch, so many callers transfer without a pause. At other times the one that takes
	// snapshots rests for calmFactor times as long as each, which leaves a slow machine to the restore.
	restoreCallers, calmFactor = 16, 5
	// aimAttempts bounds how often a case is repeated because the restore was already past its step.
	aimAttempts = 5
)

// restoreStepsEntry is drawn by no seed, because it expects outcomes that any other fault or command could change.
var restoreStepsEntry = entry{name: entryRestoreSteps, list: action, do: (*turn).restoreSteps, most: 1, once: true}

// restoreCase is what happens to one run of the command. It resumes what the last has left of an upload.
type restoreCase struct {
	at         restoreStep
	fill, kill bool // the disks, and the command
}

// RestoreCases is the number of cases of RestoreSteps.
const RestoreCases = len(restoreCases)

var restoreCases = [...]restoreCase{
	{at: stepPreparing, kill: true},
	{at: stepPreparing, fill: true},
	{at: stepApproved, kill: true},
	{at: stepUploading, kill: true},
	{at: stepUploaded, kill: true},
	{at: stepChecking, kill: true},
	{at: stepClosing, fill: true, kill: true},
	{at: stepSwitching, kill: true},
	{at: stepUploading, fill: true},
	{at: stepEnded},
}

func (x restoreCase) String() string {
	return fmt.Sprintf("step=%s killed=%t disks_full=%t", x.at, x.kill, x.fill)
}

// restoreTrial runs all cases on one cluster.
type restoreTrial struct {
	restorer
	table   restoredTable
	enlarge func() error // ends the case's full disks; it may be called again
}

// restoreSteps restores the bank over itself again and again. It kills the command at each step, and fills the disks.
func (t *turn) restoreSteps(ctx context.Context) error {
	defer t.start()()
	err := (&restoreTrial{restorer: restorer{turn: t}}).tryAll(ctx)
	if _, violated := errors.AsType[*model.Violation](err); err != nil && !violated && ctx.Err() == nil {
		return model.WayBack.Violated("a restore has failed: %v", err)
	}
	return err
}

func (t *restoreTrial) tryAll(ctx context.Context) (err error) {
	if t.conn, err = admin.Open(client.Options{Dir: t.path(t.site.operator()), Timeout: time.Duration(t.Patience)}); err != nil {
		return err
	}
	defer t.conn.Close()
	if t.keyspaces, err = t.apps.Bank.Shards(ctx); err != nil {
		return err
	}
	if err := t.write(ctx, func(ctx context.Context, bank *client.Table) error { return t.table.load(ctx, bank, t.records) }); err != nil {
		return err
	}
	if t.backup, err = t.takeBackup(ctx, t.unique("backup")); err != nil {
		return err
	}
	if err := t.write(ctx, t.table.change); err != nil {
		return err
	}
	for _, x := range restoreCases[t.skipCases:] {
		for attempt, hit := 0, false; !hit; attempt++ {
			if attempt == aimAttempts {
				return fmt.Errorf("%v: the restore was past that step in %d attempts", x, attempt)
			}
			if hit, err = t.try(ctx, x); err != nil {
				return fmt.Errorf("%v: %w", x, err)
			}
		}
	}
	return nil
}

// write has calls wait instead of timing out, so that none has an unknown outcome.
func (t *restoreTrial) write(ctx context.Context, calls func(context.Context, *client.Table) error) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Duration(t.Patience))
	defer cancel()
	return t.apps.Bank.WithTable(ctx, func(bank *client.Table) error { return calls(ctx, bank) })
}

// try runs a case beside transfers and snapshots, and reports whether it has hit its step.
func (t *restoreTrial) try(ctx context.Context, x restoreCase) (hit bool, err error) {
	t.table.snapshots, t.enlarge = [2]int{}, func() error { return nil }
	defer func() { err = errors.Join(err, t.enlarge()) }()
	if err := t.awaitProgress(ctx); err != nil {
		return false, err
	}
	record, once := t.apps.Bank.Ledger.Restore(t.backup.taken), new(sync.Once)
	ended := func(o model.Outcome) { once.Do(func() { record(o) }) }
	stop := t.startCallers(ctx, func() { ended(model.Done) })
	end, err := t.disturb(ctx, x)
	if stop(); err != nil {
		return false, err
	}
	ended(map[bool]model.Outcome{true: model.Done, false: model.NotDone}[end.finished])
	if x.fill {
		err = cmp.Or(t.compare(ctx, end.finished), t.enlarge())
	}
	if err == nil {
		err = cmp.Or(t.awaitProgress(ctx), t.site.cluster.Running(), t.compare(ctx, end.finished))
	}
	if err == nil && end.finished {
		err = t.write(ctx, t.table.change)
	}
	t.printf("restore %v reached=%s exit=%d restored=%t unavailable_ms=%d old_snapshots=%d restored_snapshots=%d",
		x, end.reached, end.exit, end.finished, end.unavailableMillis, t.table.snapshots[0], t.table.snapshots[1])
	return end.reached == x.at, err
}

// startCallers takes snapshots, and transfers around the switch, until its result is called.
// It calls restored for each snapshot that has the backup's data.
func (t *restoreTrial) startCallers(ctx context.Context, restored func()) (stop func()) {
	calling, end := context.WithCancel(ctx)
	var callers sync.WaitGroup
	repeat := func(name string, whenCalm bool, call step) {
		for due := time.Now(); async.Sleep(calling, 20*time.Millisecond); {
			if began := time.Now(); t.critical.Load() || whenCalm && began.After(due) {
				t.note(name, call(ctx))
				due = time.Now().Add(calmFactor * time.Since(began))
			}
		}
	}
	for range restoreCallers {
		callers.Go(func() { repeat("bank", false, t.apps.Transfer) })
	}
	callers.Go(func() {
		repeat("snapshots", true, func(ctx context.Context) error {
			saved, err := t.check(ctx, false)
			if saved {
				restored()
			}
			return err
		})
	})
	return func() {
		end()
		callers.Wait()
	}
}

// check judges a snapshot of the money and the marks, or of the whole table, and reports whether it has the backup's data.
func (t *restoreTrial) check(ctx context.Context, whole bool) (restored bool, _ error) {
	t.table.reading.Lock()
	defer t.table.reading.Unlock()
	intervals, called := []kv.Interval{kv.Prefix([]byte(apps.LedgerPrefix)), kv.Prefix([]byte(model.MoneyPrefix)), kv.Prefix([]byte(markPrefix))}, model.Now()
	if whole {
		intervals = []kv.Interval{apps.AllKeys}
	}
	pairs, err := t.apps.Bank.SnapshotOf(ctx, intervals)
	if read := model.Since(called); err == nil {
		err = cmp.Or(t.table.judge(pairs, whole), t.apps.Judge(t.apps.Bank, pairs, read, t.apps.Acknowledged(read)))
	}
	return t.table.restored, err
}

// awaitProgress requires that a snapshot and a transfer succeed.
func (t *restoreTrial) awaitProgress(ctx context.Context) error {
	return t.Patience.Require(ctx, model.WayBack, "using the table", func() error {
		_, err := t.check(ctx, false)
		return cmp.Or(err, t.apps.Transfer(ctx))
	})
}

// compare requires that the whole table has the restored data, or else the old data.
func (t *restoreTrial) compare(ctx context.Context, finished bool) error {
	return t.Patience.Require(ctx, model.WayBack, "reading the table", func() error {
		restored, err := t.check(ctx, true)
		if err == nil && restored != finished {
			return model.Outcomes.Violated("the table has the backup's data: %t; the restore has finished: %t", restored, finished)
		}
		return err
	})
}

// disturb runs the command with the faults of a case, until the cluster has nothing more to do.
func (t *restoreTrial) disturb(ctx context.Context, x restoreCase) (end restoreEnd, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Duration(t.Patience))
	defer cancel()
	if err := t.launch(ctx); err != nil {
		return end, err
	}
	defer t.command.Kill()
	reached, err := t.pauseAt(ctx, x.at)
	if err == nil && x.fill {
		err = t.fillDisks(ctx)
	}
	if err != nil {
		return end, err
	}
	if x.kill {
		t.command.Kill()
	}
	if end, err = t.awaitEnd(ctx); err != nil {
		return end, err
	}
	end.reached = reached
	said := testbed.LastLine(t.command.Log())
	switch refuses := x.fill && reached < stepUploaded; {
	case end.uploading && x.kill && reached < stepChecking && reached != x.at: // the next attempt must not resume it
		err = t.tagma(ctx, t.arguments("--cancel")...).err()
	case x.kill && reached < stepChecking:
		err = expect(!end.finished, "the restore has finished without its command")
	case refuses:
		want := 1
		if reached >= stepApproved { // the approval has changed the cluster
			want = 3
		}
		err = expect(end.exit == want && strings.Contains(said, "space") && !end.finished && !end.uploading, "on full disks the command exits with %d: %s", end.exit, said)
	default:
		err = expect(end.finished && (x.kill || end.exit == 0), "the restore has not succeeded (%s), and the command exits with %d: %s", end.reason, end.exit, said)
	}
	return end, err
}

// fillDisks returns once every correct node has noticed. The disks stay full until enlarge is
// called, also if compactions free space.
func (t *restoreTrial) fillDisks(ctx context.Context) error {
	filling, stop := context.WithCancel(context.WithoutCancel(ctx))
	filled := make(chan error, 1)
	go func() {
		err := t.disk.Fill(inject.FullBytes)
		for err == nil && async.Sleep(filling, 20*time.Millisecond) {
			err = t.disk.Fill(inject.FullBytes)
		}
		filled <- err
	}()
	t.enlarge = sync.OnceValue(func() error {
		stop()
		return errors.Join(<-filled, t.disk.Enlarge())
	})
	return launch.Await(ctx, func() error {
		s, err := t.conn.Directory(ctx)
		for id := 0; err == nil && id < t.nodes(); id++ {
			var answer control.Message
			answer, err = t.conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, 0, &control.GetVitals{})
			if v, ok := answer.(*control.Vitals); ok && !v.DiskFull && id != t.site.suspect.ID {
				err = fmt.Errorf("node %d does not report a full disk", id)
			}
		}
		return err
	})
}

func expect(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return model.Outcomes.Violated(format, args...)
}
