package host

import (
	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/quorum"
	"github.com/tagma-db/tagma/wire"
)

// Learner copies certified states of a group without being a member. It neither votes
// nor answers. Members serve the newcomer of a pending membership change, and clients
// with the backup right. A driver treats it like a Host.
type Learner struct {
	h    *Host
	held pbft.Checkpoint
}

// OpenLearner starts one in the epoch of o.Config. It needs no Log, Signer or Machine.
// Rows that the store already has are verified and reused.
func OpenLearner(o Options, boot uint64) (*Learner, error) {
	h := &Host{o: o, cfg: o.Config, self: -1, boot: boot}
	h.checkpoints.jobs, h.checkpoints.settled = &h.jobs, everySlot
	if _, used := o.Store.Get(engine.RecordKey(o.Config.Group)); used {
		h.lost()
	}
	if err := h.openRows(0); err != nil {
		return nil, err
	}
	h.jobs.start = o.Beside
	return &Learner{h: h}, nil
}

// Fetch names a verified stable checkpoint to copy. A transfer that is under way goes
// on for as long as members hold its state.
func (l *Learner) Fetch(s *pbft.Stable) {
	if wanted := &l.h.stateSync.wanted; s.Seq > l.held.Seq && (*wanted == nil || s.Seq > (*wanted).Seq) {
		*wanted = s
	}
}

// Fetching reports whether a transfer is under way, and so whether Tick is needed.
func (l *Learner) Fetching() bool { return l.h.stateSync.wanted != nil }

// Held returns the newest checkpoint whose state was durable here; zero if none was.
func (l *Learner) Held() pbft.Checkpoint { return l.held }

// Tick advances the clock.
func (l *Learner) Tick(now pbft.Ticks) {
	l.h.now = now
	l.h.advanceTransfer()
}

// Receive takes a frame from a member and reports whether it was part of a state.
func (l *Learner) Receive(replica int, f *wire.Frame) bool {
	if pbft.Kind(f.Kind) != pbft.KindStateBlob {
		return false
	}
	m, err := pbft.Decode(l.h.cfg, f)
	if err != nil || m.Author() != replica {
		return false
	}
	blob, _ := m.StateBlob()
	l.h.onStateBlob(replica, f, blob)
	return true
}

// Flushed is like Host.Flushed.
func (l *Learner) Flushed(seq uint64) {
	if t := l.h.stateSync.transfer; t != nil && t.done && seq == l.h.state.seq {
		l.held = t.target.Checkpoint
		l.h.stateSync.end()
	}
}

// NeedsFlush is like Host.NeedsFlush.
func (l *Learner) NeedsFlush() bool { return l.h.NeedsFlush() }

// Ran is like Host.Ran.
func (l *Learner) Ran() { l.h.Ran() }

// Transfers is like Host.Transfers.
func (l *Learner) Transfers() TransferStats { return l.h.Transfers() }

// Err is like Host.Err.
func (l *Learner) Err() error { return l.h.Err() }

// Close is like Host.Close.
func (l *Learner) Close() { l.h.Close() }

// Handover returns the log records with which a Host trusts the rows that were copied.
func (l *Learner) Handover() [][]byte {
	if l.held.Seq == 0 {
		return nil
	}
	return [][]byte{flushedMark(uint64(l.held.Seq))}
}

// Those who fetch without being members are queued and rate-limited as these replicas.
const (
	learnerSeat = quorum.MaxN - 1
	backupSeat  = quorum.MaxN - 2
)

// onGuestFetch serves a Learner, if it is entitled to the whole state.
func (h *Host) onGuestFetch(key auth.PublicKey, f *pbft.StateFetch) (queued bool) {
	switch s := h.controlled(); {
	case s == nil:
	case s.Learner(key):
		return h.queueFetch(fetch{learnerSeat, h.cfg, f, &key})
	case s.Policy.MayBackUp(key):
		return h.queueFetch(fetch{backupSeat, h.cfg, f, &key})
	}
	return false
}
