package service

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service/internal/typed"
)

var _ interface {
	machine.Named
	machine.Versioned
	machine.Publisher
	machine.ProofGuard
	machine.Leased
	machine.Saver
	machine.Restorer
	machine.Stateless
} = (*Service)(nil)

// Execute implements [machine.Machine]. A unit test can call it with the bytes of [Method.Encode].
func (s *Service) Execute(rows machine.Rows, call machine.Call) []byte {
	op, ok := decodeOperation(call.Op)
	if !ok {
		return refusal(ErrMalformed)
	}
	tx := s.begin(rows, call)
	defer tx.end()
	switch op.kind {
	case opQuery:
		return s.serve(tx, op)
	case opCall:
		result, _ := s.apply(tx, op)
		return result
	}
	l := tx.openLane(op.id)
	if op.kind == opSettle {
		return l.settle()
	}
	if answer := l.answer(maxDeadlineMillis); answer != nil {
		return answer
	}
	result, wrote := s.apply(tx, op)
	if wrote {
		l.store(result)
	}
	return result
}

// apply runs a method, and commits its writes if it succeeds.
func (s *Service) apply(tx *Tx, op operation) (result []byte, wrote bool) {
	result = s.serve(tx, op)
	if status(result[0]) != statusOK || tx.writes == 0 {
		return result, false
	}
	if !tx.takeSpace(op.kind, result) {
		return statusGrows.with(nil), false
	}
	tx.commit()
	return result, true
}

// serve runs a handler, and leaves its writes in tx.
func (s *Service) serve(tx *Tx, op operation) []byte {
	e := s.endpoints.at(string(op.name), tx.version)
	if e == nil || e.query != (op.kind == opQuery) {
		return refusal(ErrUnknownMethod)
	}
	elements := typed.Elements(op.request)
	if elements > typed.MaxElements {
		return refusal(ErrTooLarge)
	}
	machine.Pay(tx.rows, elements) // a byte of the request can be a whole struct
	if protocol.Has(tx.protocol, protocol.DecodedSizes) {
		size, ok := e.decodedSize(op.request, tx.version)
		if !ok {
			return refusal(ErrMalformed)
		} else if size > typed.MaxDecodedBytes {
			return refusal(ErrTooLarge)
		}
		machine.Pay(tx.rows, size/256) // and that struct can have a large array
	}
	var result []byte
	failure := e.run(tx.state(), func() (err error) {
		result, err = e.serve(tx, op.request)
		return err
	})
	if failure != "" {
		machine.Pay(tx.rows, tx.cost()) // the rows never see these writes
		return refusal(failure)
	}
	return result
}

// Read implements [machine.Reader]. It answers queries.
func (s *Service) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	if !isKind(call.Op, opQuery) {
		return nil, 0, false
	}
	return s.Execute(rows, call), eventLog.Version(rows), true
}

// Version implements [machine.Reader]. It returns the keyspace's latest position, not a version of the logic.
func (*Service) Version(rows machine.Rows) uint64 { return eventLog.Version(rows) }

// MachineName implements [machine.Named].
func (s *Service) MachineName() string { return s.name }

// MachineVersions implements [machine.Versioned]; see [Service.Since].
func (s *Service) MachineVersions() (oldest, newest int) { return max(s.oldest, 1), s.newest }

// MayProve implements [machine.ProofGuard] with the rules of [Query.AllowProofs].
func (s *Service) MayProve(rows machine.Rows, call machine.Call) (reason []byte, ok bool) {
	op, ok := decodeOperation(call.Op)
	if ok && op.kind == opQuery && s.proofRules.at(string(op.name), max(call.MachineVersion, 1)).allows(rows, call) {
		return nil, true
	}
	return []byte("the service does not allow this client proofs of the query"), false
}

// EventLog implements [machine.Publisher].
func (*Service) EventLog() machine.EventLog { return eventLog }

// MayFollow implements [machine.Publisher] with the rules of [Topic.Allow].
func (s *Service) MayFollow(rows machine.Rows, call machine.Call, topic string) bool {
	t := s.topics.at(topic, max(call.MachineVersion, 1))
	return t != nil && t.allows(rows, call)
}

// Due implements [machine.Timed]: timers fire, and old events and the records of calls expire.
func (s *Service) Due(rows machine.Rows) (time int64) {
	timers, _ := firstTimer(rows)
	for _, at := range [...]int64{timers, lanesDue(rows), s.eventsDue(rows)} {
		if at != 0 && (time == 0 || at < time) {
			time = at
		}
	}
	return time
}

// Expire implements [machine.Timed].
func (s *Service) Expire(rows machine.Rows, time int64) {
	s.fireTimers(rows, time)
	sweepLanes(rows, time)
	if due := s.eventsDue(rows); due != 0 && due <= time {
		keep := s.retentionMillis(rows)
		eventLog.Compact(rows, func(e machine.Event) bool { return e.Time+keep <= time })
	}
}

// eventsDue is a sixteenth late, so that a slot deletes many events rather than one.
func (s *Service) eventsDue(rows machine.Rows) int64 {
	oldest, ok := eventLog.Oldest(rows)
	if !ok {
		return 0
	}
	keep := s.retentionMillis(rows)
	return oldest.Time + keep + keep/16
}

func (s *Service) retentionMillis(rows machine.Rows) int64 {
	return cmp.Or(s.retention.at("", machine.MachineVersionOf(rows)), defaultRetention).Milliseconds()
}

// UsesLeaseClock marks a [machine.Leased].
func (*Service) UsesLeaseClock() {}

// KeepsAllStateInRows marks a [machine.Stateless].
func (*Service) KeepsAllStateInRows() {}

// Grows implements [machine.Saver]. When space runs out, [Method.Call] sends its request in a form
// that runs only if it frees space, or uses [Tx.UseReserve].
func (*Service) Grows(op []byte) bool { return !isKind(op, opQuery, opShrinking, opSettle) }

// Tells implements [machine.Saver].
func (*Service) Tells(op []byte) bool { return isKind(op, opQuery, opShrinking, opSettle) }

// PromisesEvents reports whether [Service.KeepEvents] applies. If not, replicas of protocol version 8
// drop the oldest events at the keyspace's own quota, provided that this makes room for a call.
func (s *Service) PromisesEvents(rows machine.Rows) bool {
	return s.retention.at("", machine.MachineVersionOf(rows)) != 0
}

// FreeSpace drops some of the oldest events. Only replicas of protocol version 7 call it, at a quota.
func (*Service) FreeSpace(rows machine.Rows) {
	eventLog.Compact(rows, func(machine.Event) bool { return true })
}

// Bump implements [machine.Bumper]: tokens and positions jump.
func (*Service) Bump(rows machine.Rows, b machine.Bump) { eventLog.Bump(rows, b) }

// Tombstone implements [machine.Tombstoner].
func (*Service) Tombstone(rows machine.Rows) (key, value []byte) { return eventLog.Tombstone(rows) }

// RestoreRow implements [machine.Restorer].
func (*Service) RestoreRow(rows machine.Rows, key, value []byte) {
	if !restoreTimerRow(rows, key, value) {
		eventLog.RestoreRow(rows, key, value)
	}
}

// FinishRestore implements [machine.Restorer].
func (*Service) FinishRestore(rows machine.Rows, call machine.Call) {
	finishTimerRestore(rows, call)
	eventLog.FinishRestore(rows, call)
}
