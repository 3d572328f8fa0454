package host

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// localState is one replica's copy of its group's state, with the checkpoints that it keeps
// of it. A Host, a Learner and a Remains each have one.
type localState struct {
	exec.State
	store       Store
	group       uint64
	journal     int            // see Options.Journal
	owner       auth.PublicKey // see engine.Options.Owner
	jobs        background
	checkpoints checkpointer
	damaged     bool // the store was salvaged, and has no complete state yet
	repairing   bool // see engine.Options.Repairing

	stagger func(run func()) func() // see Options.InTurn
	hashed  func(*checkpoint)       // told when a checkpoint has its root; may be nil
}

// newLocalState returns a state without a record or Rows; see loadRecord and open.
func newLocalState(o *Options) *localState {
	s := &localState{store: o.Store, group: o.Config.Group, journal: o.Journal}
	s.checkpoints.jobs = &s.jobs
	return s
}

func (s *localState) loadRecord() (err error) {
	value, ok := s.store.Get(engine.RecordKey(s.group))
	if !ok {
		if s.store.Applied() != 0 && !s.damaged {
			return errors.New("the store has data but no record of this group: it belongs to another group")
		}
		return nil
	}
	s.Record, err = exec.DecodeRecord(value)
	return err
}

// lost gives up rows that are older than the log goes back. The log still knows
// every vote, so this replica votes on; the state is fetched from the others as
// if one had been being installed. It precedes open.
func (s *localState) lost() {
	s.Partial = true
	s.store.Set(engine.RecordKey(s.group), s.Encode())
	s.store.Commit(s.Seq)
}

// open opens the engine. A migration undoes the slots above stable. Jobs run at once until
// runBeside is called.
func (s *localState) open(o *Options, stable message.Seq) error {
	rows, err := engine.Open(engine.Options{Store: s.store, Group: s.group, Owner: wire.Digest(s.owner), BufferBytes: s.journal, Run: s.jobs.run,
		Partial: s.Partial, Repairing: s.repairing, Stable: uint64(stable), Migrate: o.Migrate})
	if err != nil {
		return err
	}
	s.Rows, s.checkpoints.rows = rows, rows
	s.checkpoints.retainable = rows.RetainableBytes
	return s.loadRecord()
}

// runBeside gives all further jobs to the driver's worker, if it has one.
func (s *localState) runBeside(o *Options) {
	if o.Beside != nil {
		s.jobs.start, s.stagger = o.Beside, o.InTurn
	}
}

// Err is the first error of the rows, of their content or of a job.
func (s *localState) Err() error { return errors.Join(s.jobs.err, s.State.Err()) }

// close lets go of the store. No job may be running.
func (s *localState) close() {
	if s.Rows != nil { // else it was never opened
		s.Rows.EndReads()
	}
	s.checkpoints.releaseAll()
}

// checkpoint returns the checkpoint after the last executed slot, and starts to compute its
// root if it is new. At a boundary the changes go into the trees.
func (s *localState) checkpoint(boundary bool) *checkpoint {
	if c := s.checkpoints.at(s.Seq); c != nil {
		return c // known, or on its way
	}
	c := &checkpoint{seq: s.Seq, time: s.Time, next: s.Next, version: s.Rows.Freeze(s.Seq, s.Encode()), silent: true}
	s.checkpoints.points = append(s.checkpoints.points, c)
	s.Rows.Hash(c.version, boundary, s.stagger, func(root wire.Digest) {
		c.root = root
		s.checkpoints.changes++
		if s.hashed != nil {
			s.hashed(c)
		}
	})
	return c
}

// settle lets the engine save the stable state once its certificate is durable.
func (s *localState) settle(synced uint64) {
	if !s.checkpoints.settle(synced) {
		return
	}
	if settled := uint64(s.checkpoints.settled); settled == s.Seq {
		s.saveExecuted() // the others may have certified an idle state before this replica took it
	} else {
		s.Rows.SaveUpTo(settled)
	}
}

// saveExecuted saves the current state, at a slot that need not have a checkpoint.
func (s *localState) saveExecuted() {
	if !s.Partial && s.store.Applied() != s.Seq {
		s.checkpoint(false)
	}
	s.Rows.SaveUpTo(s.Seq)
}

// quiesce saves what was executed and reports whether the engine is idle. The certificate
// that makes older states needless has to be durable first.
func (s *localState) quiesce() bool {
	if s.Seq > uint64(s.checkpoints.settled) {
		return false
	}
	s.saveExecuted()
	return len(s.jobs.pending) == 0
}

// applied names the last executed slot to a log that is to repeat those after it.
func (s *localState) applied() pbft.Applied {
	return pbft.Applied{Seq: message.Seq(s.Seq), History: s.History}
}
