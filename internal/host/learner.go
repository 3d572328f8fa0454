package host

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// Learner copies certified states of a group without being a member. It neither votes
// nor answers. Members serve the newcomer of a pending membership change, and clients
// with the backup right. A driver treats it like a Host.
type Learner struct {
	at    *endpoint
	state *localState
	sync  *stateSync
	held  message.Checkpoint
}

// OpenLearner starts one in the epoch of o.Config. It needs no Log, Signer or Machine.
// Rows that the store already has are verified and reused. With a Signer, what an earlier
// learner of the same key has copied is not verified again.
func OpenLearner(o Options, boot uint64) (*Learner, error) {
	l := &Learner{at: &endpoint{cfg: o.Config, self: -1, outbox: o.Outbox, onEvent: o.Event}, state: newLocalState(&o)}
	l.sync = &stateSync{at: l.at, state: l.state, boot: boot, copies: new(flow.Copies)}
	if o.Signer != nil {
		l.state.owner = o.Signer.Public()
	}
	l.state.checkpoints.settled = everySlot
	if _, used := o.Store.Get(engine.RecordKey(o.Config.Group)); used || engine.Damaged(o.Store) {
		l.state.lost()
	}
	if err := l.state.open(&o, 0); err != nil {
		return nil, err
	}
	l.state.runBeside(&o)
	return l, nil
}

// Select makes the learner fetch only some of the bulk rows. It precedes Fetch, and the learner
// must have been opened without Options.Beside. No replica can run on the result.
func (l *Learner) Select(s Selection) { l.sync.selection = s }

// ShareCopies is like Plane.ShareCopies.
func (l *Learner) ShareCopies(c *flow.Copies) { l.sync.copies = c }

// Copy is like Plane.Copy.
func (l *Learner) Copy() control.Copy { return l.sync.progress() }

// Fetch names a verified stable checkpoint to copy. A transfer that is under way goes
// on for as long as members hold its state.
func (l *Learner) Fetch(s *message.Stable) {
	if wanted := &l.sync.wanted; s.Seq > l.held.Seq && (*wanted == nil || s.Seq > (*wanted).Seq) {
		*wanted = s
	}
}

// Fetching reports whether a transfer is under way, and so whether Tick is needed.
func (l *Learner) Fetching() bool { return l.sync.wanted != nil }

// Held returns the newest checkpoint whose state was durable here; zero if none was.
func (l *Learner) Held() message.Checkpoint { return l.held }

// Tick advances the clock.
func (l *Learner) Tick(now message.Ticks) {
	l.at.now = now
	l.sync.advance()
}

// Receive takes a frame from a member and reports whether it was part of a state.
func (l *Learner) Receive(replica int, f *wire.Frame) bool {
	if message.Kind(f.Kind) != message.KindStateBlob {
		return false
	}
	m, err := message.Decode(l.at.cfg, f)
	if err != nil || m.Author() != replica {
		return false
	}
	blob, _ := m.StateBlob()
	l.sync.receive(replica, f, blob, func(*message.Evidence) {}) // it keeps no evidence
	return true
}

// Flushed is like Host.Flushed.
func (l *Learner) Flushed(seq uint64) {
	if l.sync.durable(seq) {
		l.held = l.sync.transfer.target.Checkpoint
		l.sync.end()
	}
}

// NeedsFlush is like Host.NeedsFlush.
func (l *Learner) NeedsFlush() bool { return l.sync.takeFlush() }

// Ran is like Host.Ran.
func (l *Learner) Ran() { l.state.jobs.finish() }

// Transfers is like Host.Transfers.
func (l *Learner) Transfers() TransferStats { return l.sync.stats() }

// Err is like Host.Err.
func (l *Learner) Err() error { return l.state.Err() }

// Close is like Host.Close.
func (l *Learner) Close() {
	l.sync.close()
	l.state.close()
}

// Handover returns the log records with which a Host trusts the rows that were copied.
func (l *Learner) Handover() [][]byte {
	if l.held.Seq == 0 {
		return nil
	}
	return [][]byte{flushedMark(uint64(l.held.Seq))}
}
