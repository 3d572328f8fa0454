package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// restoreStep is how far a restore has come, as seen from outside the command.
type restoreStep int

const (
	stepStarting  restoreStep = iota
	stepPreparing             // it verifies the backup and compares it with the target
	stepApproved
	stepUploading // some pages have arrived
	stepUploaded  // all have, but the command has not said so
	stepChecking
	stepClosing
	stepSwitching
	stepEnded
)

func (s restoreStep) String() string {
	return [...]string{"starting", "preparing", "approved", "uploading", "uploaded", "checking", "closing", "switching", "ended"}[s]
}

var stepOfPhase = map[directory.RestorePhase]restoreStep{
	directory.RestoreUploading: stepApproved, directory.RestoreSettling: stepChecking, directory.RestoreChecking: stepChecking,
	directory.RestoreClosing: stepClosing, directory.RestoreSwitching: stepSwitching, directory.RestoreFinished: stepEnded, directory.RestoreCancelled: stepEnded,
}

// restorer runs `tagma restore` of the bank's table, and stops it at a step.
type restorer struct {
	*turn
	backup    backup
	keyspaces []string    // of its shards
	conn      *admin.Conn // with the operator's key

	command  *launch.Process
	earlier  wire.Digest // the restore that had ended before the command began
	uploaded int         // shards, from the first on, that are known to have all pages
	critical atomic.Bool // the upload has ended, and the restore has not
}

// restoreEnd is what has come of one command.
type restoreEnd struct {
	reached             restoreStep // when the faults began
	exit                int         // -1 after a kill
	finished, uploading bool
	reason              string // of a cancellation
	unavailableMillis   int64
}

func (r *restorer) arguments(more ...string) []string {
	return append([]string{"restore", r.backup.path, "--table", r.apps.Bank.Name, "--timeout", time.Duration(r.Patience).String()}, more...)
}

func (r *restorer) launch(ctx context.Context) error {
	s, err := r.conn.Directory(ctx)
	if err != nil {
		return err
	}
	if s.Restore != nil && !s.Restore.Running() {
		r.earlier = s.Restore.ID
	}
	cmd := r.program(r.arguments("--yes", "--dir", r.site.dir)...)
	r.uploaded = 0
	r.command, err = launch.Start(cmd, r.path("restore.log"), (*exec.Cmd).Start)
	return err
}

// hasFile reports whether the running command has a file of a name in its working directory.
func (r *restorer) hasFile(name string) bool {
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", r.command.Pid())) // the pattern is valid
	for _, descriptor := range open {
		if path, err := os.Readlink(descriptor); err == nil && filepath.Base(path) == "pages" {
			_, err := os.Stat(filepath.Join(filepath.Dir(path), name))
			return err == nil
		}
	}
	return false
}

// phase returns the step as far as the directory tells, and the directory.
func (r *restorer) phase(ctx context.Context) (restoreStep, *directory.Snapshot, error) {
	s, err := r.conn.Directory(ctx)
	if err != nil || s.Restore == nil || s.Restore.ID == r.earlier {
		return stepStarting, s, err
	}
	step := stepOfPhase[s.Restore.Phase]
	r.critical.Store(step >= stepChecking && step < stepEnded)
	return step, s, nil
}

// step also asks the shards for their pages.
func (r *restorer) step(ctx context.Context) (restoreStep, error) {
	step, s, err := r.phase(ctx)
	if step != stepApproved {
		return max(step, stepPreparing), err
	}
	for ; r.uploaded < len(r.keyspaces); r.uploaded++ {
		name := []byte(r.keyspaces[r.uploaded])
		state, err := r.conn.Restore(ctx, s.Owner(name).ID, &control.Stage{Restore: control.Restore{Keyspace: name}})
		if err != nil || state.ID != s.Restore.ID || r.uploaded == 0 && state.Pages == 0 {
			return stepApproved, err
		} else if !state.Link.IsZero() {
			return stepUploading, nil
		}
	}
	async.Sleep(ctx, time.Second) // for a last request that is on its way
	step, _, err = r.phase(ctx)
	return max(step, stepUploaded), err
}

// pauseAt stops the command at a step or soon after it, and returns the step. Until the upload
// ends, a prepared command runs only for moments, between which the cluster answers its requests.
func (r *restorer) pauseAt(ctx context.Context, target restoreStep) (restoreStep, error) {
	for prepared, moment := false, 10*time.Millisecond; async.Sleep(ctx, moment); {
		if r.command.Exited() {
			return stepEnded, nil
		}
		if !prepared {
			preparing := r.hasFile("copies")
			if preparing && target == stepPreparing {
				return stepPreparing, inject.Pause(r.command)
			}
			prepared = !preparing && r.hasFile("pages") && !r.hasFile("copies")
			continue
		}
		if target > stepUploaded {
			if step, _, err := r.phase(ctx); err != nil || step >= target {
				return step, err
			}
			continue
		}
		if err := inject.Pause(r.command); err != nil {
			return 0, err
		}
		asked := time.Now()
		if step, err := r.step(ctx); err != nil || step >= target {
			return step, err
		}
		moment = min(time.Since(asked)/4, 50*time.Millisecond) // less than a request takes
		if err := inject.Resume(r.command); err != nil {
			return 0, err
		}
	}
	return 0, context.Cause(ctx)
}

// awaitEnd waits for the command, and for all that the cluster does without it.
func (r *restorer) awaitEnd(ctx context.Context) (end restoreEnd, err error) {
	if err := inject.Resume(r.command); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return end, err
	}
	defer context.AfterFunc(ctx, r.command.Kill)()
	<-r.command.Done()
	end.exit = r.command.Cmd.ProcessState.ExitCode()
	for ; ; async.Sleep(ctx, 100*time.Millisecond) {
		step, s, err := r.phase(ctx)
		if err = cmp.Or(r.site.cluster.Running(), err); err != nil || step <= stepApproved {
			end.uploading = step == stepApproved
			return end, err
		}
		if step == stepEnded {
			end.finished, end.reason = s.Restore.Phase == directory.RestoreFinished, s.Restore.Reason
			end.unavailableMillis = max(0, s.Restore.Ended-s.Restore.Closed)
			return end, nil
		}
	}
}
