package exec

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	sweepCost        = 1 << 15 // of one step: several hundred sessions or keyspaces
	sweepPauseMillis = 50      // between two steps
)

// sweep is a group's schedule for deleting expired sessions (docs/internals/protocol/sessions.md).
// A pass visits every served keyspace, so it needs no index, and also finds the sessions that an
// upgrade, a move or a recovery has brought. Its times are those of the batches; 0 means never.
type sweep struct {
	stepAt int64
	passAt int64

	keyspace wire.Digest // at which the running pass goes on
	record   string      // likewise, the key within that keyspace
}

func (s *sweep) Code(c *codec.Coder) {
	codec.Numbers(c, &s.stepAt, &s.passAt)
	codec.Hash(&s.keyspace, c)
	c.String(&s.record, maxRowKey)
}

func (s *sweep) due() int64 {
	if s.stepAt != 0 {
		return s.stepAt
	}
	return s.passAt
}

// groupSessions returns the session part of the cluster keyspace, which never moves.
func (t *tracked) groupSessions() *scoped { return t.scopeOf(internalHashes[1], partSessions) }

// storedSweep returns the schedule, or nil if no slot has written one. It costs the slot nothing.
func (x *Executor) storedSweep() *sweep {
	d := &x.state.derived
	if d.sweep == nil {
		if raw, ok := x.track().groupSessions().Get([]byte{rowSweep}); ok {
			d.sweep = new(sweep)
			codec.MustDecode(raw, d.sweep)
		}
	}
	return d.sweep
}

// SweepDue returns the time of the clocks at which a slot is needed to delete sessions, or 0.
func (x *Executor) SweepDue() int64 {
	if x.state.Partial || x.state.Time == 0 || !x.Has(protocol.SessionSweeps) {
		return 0
	}
	if s := x.storedSweep(); s != nil {
		return s.due()
	}
	return x.state.Time + x.Sessions.Expiry // the group has been idle since its upgrade or recovery
}

// sweepSessions takes a step if one is due. Any slot that has another purpose schedules a pass,
// so passes end once the group is idle and its sessions are gone [I10].
func (x *Executor) sweepSessions(t *tracked, requests bool) {
	if !t.has(protocol.SessionSweeps) || t.present == 0 { // the null batch has no time
		return
	}
	var s sweep
	stored, latest := x.storedSweep(), t.present+x.Sessions.Expiry+futureBound
	if stored != nil {
		s = *stored
	}
	steps := s.due() != 0 && t.present >= s.due() || s.stepAt > latest // the clocks may have been set back
	if steps {
		s = x.stepSweep(t, s)
	}
	if requests || !steps {
		s.passAt = earlier(s.passAt, latest)
	}
	if stored == nil || s != *stored {
		changed := s // only this copy escapes to the heap
		t.groupSessions().Set([]byte{rowSweep}, codec.Encode(&changed))
		x.state.derived.sweep = &changed
	}
}

// sweepStep is one slot's work on a pass.
type sweepStep struct {
	sweep
	t      *tracked
	budget stepBudget
	expiry int64 // see SessionLimits
}

func (x *Executor) stepSweep(t *tracked, from sweep) sweep {
	s := sweepStep{from, t, stepBudget{t, t.cost + sweepCost, t.replaced + sweepBytes}, x.Sessions.Expiry}
	if s.stepAt == 0 {
		s.passAt = 0
	}
	s.stepAt = t.present + sweepPauseMillis
	for key := prefixOf(s.keyspace, partSessions); ; key = prefixOf(s.keyspace, partMachine+1) {
		hash, found := t.nextKeyspace(key)
		if !found {
			return sweep{passAt: s.passAt}
		}
		t.cost += seekCost
		if hash != s.keyspace {
			s.keyspace, s.record = hash, ""
		}
		// The rows of other keyspaces are the copies of a move, which must not change [I12].
		served := t.control == nil || isInternal(hash) || t.control.ServesPosition(uint64(binary.BigEndian.Uint32(hash[:])))
		if !s.budget.left() || served && !s.visitKeyspace() {
			return s.sweep
		}
	}
}

// visitKeyspace reports whether it has reached the last session of the keyspace.
func (s *sweepStep) visitKeyspace() (done bool) {
	rows := s.t.scopeOf(s.keyspace, partSessions)
	for s.budget.left() {
		var key []byte
		var record session
		rows.Scan(append([]byte{rowSession}, s.record...), []byte{rowSession + 1}, func(k, value []byte) bool {
			key, record = bytes.Clone(k), decodeSession(value)
			return false
		})
		if key == nil {
			return true
		}
		s.visitSession(rows, key, record)
		s.record = string(key[1:]) + "\x00"
	}
	return false
}

// visitSession deletes a session that is over, and otherwise schedules another pass. The client's
// floor stays, so that no request executes again even if the clocks go back [I3].
func (s *sweepStep) visitSession(rows *scoped, key []byte, record session) {
	present, idleSince := s.t.present, record.used
	if record.used > present+futureBound { // agreed time stands still, and does not tell the session's age
		if record.seen == 0 || record.seen > present {
			record.seen = present
			rows.Set(key, record.encode())
		}
		idleSince = record.seen
	}
	if end := max(idleSince, sessionOf(key).Opened()) + s.expiry; present <= end {
		s.passAt = earlier(s.passAt, max(end+futureBound, present+s.expiry/2))
		return
	}
	q := &message.Request{Client: auth.PublicKey(key[1:])}
	c := clientOf(rows, q)
	c.drop(rows, key, record.cached, present)
	rows.Set(clientKey(q), c.encode())
}
