package host

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// ErrRootMismatch reports that replaying the log gave another state root than
// the one that was signed for the same slot.
var ErrRootMismatch = errors.New("the replayed state root differs from the signed one")

// signedRoots holds the state roots that a log vouches for, by slot: those of its
// stable certificates, of the start of each epoch, and of the replica's own later
// checkpoints.
type signedRoots struct {
	roots map[message.Seq]wire.Digest // at most one for each log record
	last  message.Seq                 // the highest key of roots
}

// add records a root. The first one for a slot stays, so certificates go first.
func (s *signedRoots) add(k message.Checkpoint) {
	if _, known := s.roots[k.Seq]; !known && k.Seq > 0 {
		s.roots[k.Seq], s.last = k.Root, max(s.last, k.Seq)
	}
}

// restore passes a record to log, which keeps only the newest stable certificate.
func (s *signedRoots) restore(log *pbft.Restore, record []byte) error {
	err := log.Record(record)
	if stable := log.Stable(); stable != nil {
		s.add(stable.Checkpoint)
	}
	return err
}

// loadRemains is load for a replica that is replayed offline.
func loadRemains(o Options, rec Recovery) (*Remains, error) {
	r := &Remains{signed: signedRoots{roots: map[message.Seq]wire.Digest{}}}
	disk, err := load(o, rec, r.signed.restore)
	if disk == nil {
		return nil, err
	}
	r.state, r.exec, r.epochs, r.logs, r.compared = disk.state, disk.executor(&o), disk.epochs, disk.logs, disk.compared
	r.ahead = local.NewReadAhead(r.exec, o.Changes)
	for _, log := range r.logs {
		r.signed.add(log.Config.Base)
	}
	for _, log := range r.logs {
		for _, k := range log.Signed() {
			r.signed.add(k)
		}
	}
	return r, err
}

// execute replays one slot and compares its root. It does nothing after a mismatch.
func (r *Remains) execute(o *pbft.Ordered) {
	if !r.mayExecute() {
		return
	}
	r.ahead.Batch(r.state.Rows, o.Requests)
	out := r.exec.Execute(o) // its clients were answered long ago
	r.exec.EndSlot()
	if out.Boundary {
		r.state.checkpoint(true)
	}
	r.replayed++
	r.compare()
}

// mayExecute reports whether no error has occurred. It is one if the machine lacks the next slot's version.
func (r *Remains) mayExecute() bool {
	if err := r.exec.CheckMachine(); err != nil {
		r.state.jobs.fail(err)
	}
	return r.err() == nil
}

// compare checks the root of the current state, if one was signed for its slot.
func (r *Remains) compare() {
	seq := r.Executed()
	want, signed := r.signed.roots[seq]
	if !signed {
		return
	}
	if got := r.state.checkpoint(false).root; got != want {
		r.mismatch = fmt.Errorf("%w (slot %d: %s, signed %s)", ErrRootMismatch, seq, got, want)
		return
	}
	r.verified, r.state.checkpoints.stable = r.replayed, seq
	r.state.checkpoints.retire(0)
	r.state.Rows.SaveUpTo(uint64(min(seq, r.keep)))
}

// err prefers a disk error, which also causes a wrong root.
func (r *Remains) err() error { return cmp.Or(r.state.Err(), r.mismatch) }

// Replayed returns how many slots were executed since the rows were opened, and
// how many of them a signed root has confirmed.
func (r *Remains) Replayed() (slots, verified int) { return r.replayed, r.verified }

// Replay executes up to the last slot for which the log has a signed root,
// compares every such root on the way, and returns how many slots it executed and
// confirmed. It signs, sends and logs nothing. A driver calls it before Open, with
// the same arguments; Open continues from the rows that it leaves.
//
// Only slots that are confirmed and stable reach the Store.
func Replay(o Options, rec Recovery) (verified int, err error) {
	r, err := loadRemains(o, rec)
	if errors.Is(err, ErrRowsLost) || err == nil && len(rec.Epochs) > 0 && !r.compared {
		return 0, nil // Open fetches the state from the other replicas
	}
	if err != nil {
		return 0, err
	}
	defer r.Close()
	r.keep, _ = r.logs[len(r.logs)-1].Kept()
	err = r.executeTo(&o, r.signed.last)
	return r.verified, err
}
