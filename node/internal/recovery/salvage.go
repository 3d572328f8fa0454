package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// What to do about a folder that tells nothing.
const leaveOut = "leave it out and give the other directories"

var errNoSurvivors = advice.Refuse("give the directories of other nodes", "none of the given nodes has a state")

// Survivors yields the newest state that the stopped nodes of a cluster tell together. It
// replays their logs with m. Unless operator is "", it is a directory that may know later members of group 0.
func Survivors(m machine.Machine, dirs []string, operator string) workcopy.Source {
	return survivorsOf(context.Background(), m, dirs, operator, NewCluster{})
}

// survivorsOf is Survivors with the concessions that a new cluster makes: AcceptDamage and StateOf.
func survivorsOf(ctx context.Context, m machine.Machine, dirs []string, operator string, to NewCluster) workcopy.Source {
	return func(work string) (*workcopy.State, error) {
		if len(dirs) == 0 {
			return nil, errNoSurvivors
		}
		c := &stoppedCluster{machine: m, work: work, acceptDamage: to.AcceptDamage, rehearsal: rehearses(to), chosen: to.StateOf, diverged: len(to.StateOf) > 0, steps: to.Progress}
		defer c.release()
		replicas, err := c.read(ctx, dirs)
		if err != nil {
			return nil, err
		}
		c.steps.report("replaying the logs of group 0")
		if err := replayAll(replicas); err != nil {
			return nil, err
		}
		root, err := c.rootRow(operator)
		if err != nil {
			return nil, err
		}
		c.distrust(replicas, 0)
		s, err := c.merge(root, replicas)
		if errors.Is(err, host.ErrNoState) || err == nil && s.Parts[0].State.Seq == 0 && len(c.newest.LiveGroups()) == 1 { // the logs prove nothing either
			return nil, c.noState(losses(replicas, nil))
		} else if err != nil {
			return nil, err
		}
		err = c.complete(ctx, s)
		s.LostItems, s.Chosen = append(s.LostItems, c.unusable...), c.choices
		s.HasAllSlots = s.Complete && len(s.Chosen) == 0 // other states may have given a slot other results
		s.Complete = s.HasAllSlots && len(s.LostData) == 0
		return s, err
	}
}

// checkFellows refuses a node unless it is another one of the same cluster.
func checkFellows(d *datadir.Dir, others []*replica) error {
	if len(others) > 0 && others[0].store.Genesis.ID() != d.Genesis.ID() {
		return advice.Refuse(leaveOut, "%s belongs to another cluster", d.Path)
	}
	for _, r := range others {
		if r.report.Node == d.ID {
			return advice.Refuse("give the newer one", "%s and %s are both of node %d", r.report.Dir, d.Path, d.ID)
		}
	}
	return nil
}

// StoppedNode yields the newest certified state of a stopped node of a cluster of one group.
// It replays the log up to that state with m.
func StoppedNode(m machine.Machine, dir string) workcopy.Source {
	return func(work string) (*workcopy.State, error) {
		d, err := openNode(dir, backup.BackUpOnline)
		if err != nil {
			return nil, err
		}
		r, err := copyNode(m, d, work, fmt.Sprintf("stop this node, with `kill $(cat %s)`; the others keep serving", shell.Path(filepath.Join(dir, datadir.PIDFile))))
		if err != nil {
			return nil, err
		}
		defer r.store.Release()
		logs, err := r.readWAL(d)
		if err != nil {
			return nil, r.unusable(err, backup.TakeAnotherNode)
		}
		r.records = logs[0].Records
		if err := cmp.Or(combine([]*replica{r}, backup.TakeAnotherNode), r.store.RemoveRemnants()); err != nil { // work becomes the backup
			return nil, err
		}
		var stable *message.Stable
		err = r.replay(func(o host.Options, rec host.Recovery) (remains *host.Remains, err error) {
			remains, stable, err = host.OpenCertified(o, rec)
			return remains, err
		})
		if lost := losses([]*replica{r}, nil); unsound(err) && len(lost) > 0 {
			return nil, advice.Refuse(backup.TakeAnotherNode+", or start the nodes, which repair each other, and "+backup.BackUpOnline, "%s", lost[0])
		} else if err != nil {
			return nil, r.unusable(err, backup.TakeAnotherNode)
		}
		return backup.OfNode(r.store, stable, r.report)
	}
}

// openNode opens the directory of a node whose cluster has one group. If it has several,
// next is the operator's next step.
func openNode(dir, next string) (*datadir.Dir, error) {
	d, err := datadir.Open(dir)
	if d == nil { // ErrNewcomer comes with the directory: a member may have lost its file of epochs
		return nil, err
	}
	return d, workcopy.RequireOneGroup(d.Directory.Snapshot, dir, next)
}

// copyNode copies a node's WAL and stores. If the node is running, next is the operator's next step.
func copyNode(m machine.Machine, d *datadir.Dir, work, next string) (*replica, error) {
	lock, err := storage.LockUsedDir(storage.Disk(), d.Path)
	if errno := syscall.Errno(0); errors.As(err, &errno) && errno != syscall.EAGAIN {
		return nil, advice.Refuse("with the node stopped, copy its directory to a writable disk and use the copy", "%w", err)
	}
	if err != nil {
		return nil, advice.Refuse(next, "the node is running: %w", err)
	}
	x := &workcopy.Store{Origin: d.Path, Dir: work, Genesis: d.Genesis}
	unreadable, err := datadir.CopyReadable(filepath.Join(work, datadir.WALDir), filepath.Join(d.Path, datadir.WALDir))
	if err == nil {
		_, err = datadir.CopyReadable(filepath.Join(work, datadir.GroupsDir), filepath.Join(d.Path, datadir.GroupsDir))
		err = errors.Join(err, x.CopyRows())
	}
	if err = errors.Join(err, lock.Close()); err != nil {
		return nil, err
	}
	x.Check, err = datadir.NewMachineCheck(d.Path, m)
	return &replica{store: x, key: auth.NewSigner(d.Key).Public(), report: &workcopy.Survivor{Dir: d.Path, Node: d.ID, Damaged: unreadable > 0}}, err
}

// readWAL reads the copy of a node's WAL as a start would, and deletes it.
func (r *replica) readWAL(d *datadir.Dir) (map[uint64]multihost.History, error) {
	copied := *d
	copied.Path = r.store.Dir
	log, records, err := copied.OpenWAL(storage.Disk())
	if err == nil {
		err = log.Close(false)
	}
	if errors.Is(err, storage.ErrCorrupt) { // what came before the damage, and the rows, tell too
		r.report.Damaged = true
	} else if err != nil {
		return nil, err
	}
	if err := asowner.RemoveAll(filepath.Join(copied.Path, datadir.WALDir)); err != nil {
		return nil, err
	}
	logs, err := multihost.ReadLog(records.Replay)
	r.report.EmptyLog = len(logs) == 0 && !r.report.Damaged
	return logs, err
}
