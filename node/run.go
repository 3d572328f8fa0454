package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// repairInterval is the least time between two automatic repairs of a WAL. A disk that
// forgets more often needs an operator.
const repairInterval = time.Hour

// A node restarts for every damaged store, because its peers may need the intact part. The
// pause before that doubles between these bounds, until the node has run for repairInterval.
const minSalvagePause, maxSalvagePause = 100 * time.Millisecond, time.Minute

// Run runs a node until ctx ends, then stops it cleanly and returns nil. It is
// what `tagma start` runs. In addition to Start, it
//
//   - joins the group from a directory made by `tagma node replace`;
//   - rejoins under a new key if the log is lost, where the genesis allows that;
//   - restarts the node to repair damaged rows from its peers;
//   - asks the other nodes for its new address if it cannot listen at the old one;
//   - restarts the node after each key rotation (see Options.Renew);
//   - keeps the process ID in the file "pid" of the directory.
//
// It returns an error if the node cannot continue, or if ctx ends before the node
// has joined.
func Run(ctx context.Context, o Options) error {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	o.endpoints = new(endpoints)
	defer o.endpoints.close()
	var repaired time.Time
	var pause time.Duration
	for ctx.Err() == nil {
		began := time.Now()
		n, err := startOrJoin(ctx, o)
		if err == nil {
			err = runUntil(ctx, n, o)
		}
		repairable := errors.Is(err, storage.ErrDamaged) || n != nil && errors.Is(err, ErrAmnesia)
		switch {
		case errors.Is(err, ErrRenewed):
			if err := Join(ctx, o); err != nil {
				return err
			}
			o.Log.Info("key rotated")
			if o.Renewed != nil && ctx.Err() == nil {
				o.Renewed()
			}
		case errors.Is(err, storage.ErrDamaged) && len(damagedGroups(o)) > 0:
			if time.Since(began) > repairInterval {
				pause = 0
			}
			pause = flow.Backoff(pause, minSalvagePause, maxSalvagePause)
			o.Log.Warn("restarting to repair the node", "error", err, "after", pause)
			async.Sleep(ctx, pause)
		case repairable && time.Since(repaired) > repairInterval:
			repaired = time.Now()
			o.Log.Warn("restarting to repair the node", "error", err)
		default:
			return err
		}
	}
	return nil
}

// startOrJoin starts a node, after Join if its directory needs that.
func startOrJoin(ctx context.Context, o Options) (*Node, error) {
	n, err := Start(o)
	if relocated(ctx, o, err) {
		n, err = Start(o)
	}
	for range 2 { // a directory that has lost its log and its member list joins once for each
		if !errors.Is(err, ErrAmnesia) && !errors.Is(err, ErrNewcomer) {
			break
		}
		if err := joinAfter(ctx, o, err); err != nil {
			return nil, err
		}
		n, err = Start(o)
	}
	return n, err
}

// joinAfter is Join after Start has failed. The wrong program is refused first, so
// that it does not change the membership.
func joinAfter(ctx context.Context, o Options, failure error) error {
	check, err := datadir.NewMachineCheck(o.Dir, o.Machine)
	if err != nil {
		return err
	}
	if err := check.Refusal(); err != nil {
		return err
	}
	var refusal atomic.Pointer[keyRefusal]
	defer reportLostWAL(o, failure, &refusal)()
	return join(ctx, o, refusal.Store)
}

// runUntil waits until a node has stopped, and stops it when ctx ends.
func runUntil(ctx context.Context, n *Node, o Options) error {
	pid := filepath.Join(o.Dir, datadir.PIDFile)
	if err := errors.Join(asowner.RemoveAll(pid), files.WriteFile(pid, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o644)); err != nil {
		o.Log.Warn("cannot write the pid file", "file", pid, "error", err)
	}
	o.Log.Info("running", "node", n.ID(), "dir", o.Dir)
	defer context.AfterFunc(ctx, n.Stop)()
	err := n.Wait()
	if err := asowner.Remove(pid); err != nil {
		o.Log.Warn("cannot remove the pid file", "file", pid, "error", err)
	}
	if err != nil {
		return fmt.Errorf("the node stopped: %w", err)
	}
	o.Log.Info("stopped cleanly", "node", n.ID())
	return nil
}
