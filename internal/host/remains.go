package host

import (
	"cmp"
	"errors"

	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// Remains is one replica of a group that has stopped for good because too few
// are left: its rows and its log, read without taking part in anything. Another
// cluster can go on from its state (docs/operating/disaster-recovery.md).
type Remains struct {
	keep     message.Seq // no later state is saved
	state    *localState
	exec     *exec.Executor
	ahead    local.ReadAhead
	epochs   epochChain
	logs     []*pbft.Restore // by epoch, oldest first
	compared bool            // see onDisk

	signed             signedRoots
	replayed, verified int   // slots; see Replayed
	mismatch           error // the first root that differed
}

// ErrNoState says that a replica's rows are of no one slot.
var ErrNoState = errors.New("this replica stopped during a state transfer and has no complete state")

// ErrNoCertificate says that a replica's log has none for a state of its epoch.
var ErrNoCertificate = errors.New("no checkpoint has become stable since the last membership change; let the cluster run for a few seconds")

// OpenRemains brings the rows to the last slot that the log says was executed.
// Of the options those count that decide what execution does, and Store, which
// is written to. Each root that the log has a signature for is compared: see
// ErrRootMismatch.
func OpenRemains(o Options, rec Recovery) (*Remains, error) {
	r, err := loadRemains(o, rec)
	if errors.Is(err, ErrRowsLost) {
		r.state.Record = exec.Record{}
		r.state.lost() // the log may prove what others lack
	} else if err != nil {
		return nil, err
	}
	return r, r.bringTo(&o, everySlot)
}

// OpenCertified brings the rows to the slot of the newest stable certificate that the log
// has, and returns it.
func OpenCertified(o Options, rec Recovery) (*Remains, *message.Stable, error) {
	r, err := loadRemains(o, rec)
	if err != nil {
		return nil, nil, err
	}
	log := r.logs[len(r.logs)-1]
	s := log.Stable()
	if s == nil {
		return r, nil, ErrNoCertificate
	}
	err = r.bringTo(&o, s.Seq)
	if err == nil && r.Executed() != s.Seq {
		err = ErrNoState
	}
	return r, s, err
}

const everySlot = 1<<64 - 1

// unpark advances to the slot at which the replica stopped cleanly, without the log.
func (r *Remains) unpark() {
	for ; !r.state.Partial && r.err() == nil; r.compare() {
		record, boundary := r.state.Rows.Unpark(r.state.Seq)
		if record == nil {
			return
		}
		g, err := exec.DecodeRecord(record)
		if err != nil || g.Seq <= r.state.Seq || g.Partial {
			r.state.jobs.fail(cmp.Or(err, engine.ErrMismatch))
			return
		}
		r.state.Replace(g)
		r.state.checkpoint(boundary)
	}
}

// bringTo makes the rows those of a slot, or of the last one executed before it.
func (r *Remains) bringTo(o *Options, last message.Seq) error {
	r.keep = last
	if err := r.executeTo(o, last); err != nil {
		return err
	}
	return r.save()
}

func (r *Remains) save() error {
	if r.err() == nil {
		r.state.saveExecuted()
	}
	return r.err()
}

// executeTo repeats what the log says was executed, up to a slot.
func (r *Remains) executeTo(o *Options, last message.Seq) error {
	if err := r.state.open(o, r.keep); err != nil {
		return err
	}
	r.compare()
	if last == everySlot {
		r.unpark()
	}
	r.epochs.replayEnded(r.logs, r.state, r.exec, r.execute)
	if err := r.err(); err != nil {
		return err
	}
	r.epochs.relink(r.state)
	r.exec.Enter(r.epochs.present().forExecution())
	if !r.state.Partial {
		r.logs[len(r.logs)-1].Repeat(r.state.applied(), func(o *pbft.Ordered) {
			if o.Seq <= last {
				r.execute(o)
			}
		})
	}
	return r.err()
}

// Epoch is the newest that the replica knows, and its members.
func (r *Remains) Epoch() (uint64, *placement.Configuration) {
	e := r.exec.Epoch()
	return e.Config.Epoch, e.Members
}

// Protocol returns the protocol version of the replica's state.
func (r *Remains) Protocol() int { return r.exec.Protocol() }

// MachineVersion returns the version of the machine's logic in the replica's state.
func (r *Remains) MachineVersion() int { return r.exec.MachineVersion() }

// Executed is the slot whose state the rows have, 0 if they are of no one slot.
func (r *Remains) Executed() message.Seq {
	if r.state.Partial {
		return 0
	}
	return message.Seq(r.state.Seq)
}

// Contradicts is a slot in which another replica executed something else, 0 if
// the logs tell of none.
func (r *Remains) Contradicts(other *Remains) message.Seq {
	for _, a := range r.logs {
		for _, b := range other.logs {
			if slot := a.Contradicts(b); slot != 0 {
				return slot
			}
		}
	}
	return 0
}

// Over reports whether the state is that with which its epoch ended, and no later
// one is known here: members that came after may have gone on from it.
func (r *Remains) Over() bool { return r.exec.Over() }

// Known is the highest slot of which the log knows anything.
func (r *Remains) Known() message.Seq {
	return max(r.Executed(), r.logs[len(r.logs)-1].Known())
}

// Complete executes what this replica and others prove to have been ordered
// above what it has executed.
func (r *Remains) Complete(others []*Remains) error {
	logs := []*pbft.Restore{r.logs[len(r.logs)-1]}
	for _, other := range others {
		for _, log := range other.logs {
			if other != r && log.Config.Epoch == r.exec.Epoch().Config.Epoch {
				logs = append(logs, log)
			}
		}
	}
	return r.Continue(logs)
}

// Continue executes what the prepared certificates in logs of its epoch prove to have been
// ordered above its state, and compares the roots of their stable certificates on the way.
// It believes nothing else in them. The first log's Config is the epoch.
func (r *Remains) Continue(logs []*pbft.Restore) error {
	if r.state.Partial {
		return ErrNoState
	}
	for _, log := range logs {
		if s := log.Stable(); s != nil {
			if _, err := logs[0].Config.Certified(s.Encode(), r.exec.Verifier); err == nil {
				r.signed.add(s.Checkpoint)
			}
		}
	}
	r.compare()
	if !r.exec.Over() && r.state.Seq >= uint64(r.exec.Epoch().Config.Base.Seq) {
		pbft.Rest(logs, r.state.applied(), r.exec.Verifier, func(o *pbft.Ordered) bool {
			r.execute(o)
			return !r.exec.Over() && r.err() == nil
		})
	}
	return r.save()
}

// Seal makes the rows those with which the first epoch of another cluster
// begins, and returns the checkpoint of their state. The caller flushes them.
func (r *Remains) Seal() (message.Checkpoint, error) {
	if r.state.Partial {
		return message.Checkpoint{}, ErrNoState
	}
	r.state.Rows.DropParked()
	batch := r.state.Rows.Local()
	batch.DeleteRange(closingKey(r.state.group, 0), closingKey(r.state.group, 1<<64-1)) // not the new cluster's epochs
	batch.Commit()
	c := r.state.checkpoint(false)
	return message.Checkpoint{Seq: message.Seq(c.seq), Time: c.time, Root: c.root}, r.state.Err()
}

// Check compares each row with the trees of the state that Seal returned the root of.
func (r *Remains) Check() error { return r.state.Rows.Verify() }

// Close lets go of the store.
func (r *Remains) Close() { r.state.close() }
