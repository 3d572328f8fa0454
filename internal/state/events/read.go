package events

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/eventrow"
	"github.com/tagma-db/tagma/machine"
)

// A page ends after it has passed so many events or bytes, whichever topics they have.
const (
	pageEvents = 2048
	pageBytes  = 512 << 10
)

// Handles reports whether Read answers a call in place of the machine. It follows from replicated
// values alone, so a release that becomes a Publisher agrees with the one before until its version is enabled.
func Handles(m machine.Machine, call machine.Call) bool {
	if !bytes.HasPrefix(call.Op, []byte(prefix)) {
		return false
	}
	p, ok := m.(machine.Publisher)
	return ok && protocol.Has(call.Protocol, protocol.Events) && call.MachineVersion >= p.EventLog().Since
}

// Read is m.Read, and also answers the operations of this package. The rows must ignore writes.
func Read(m machine.Reader, rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	if !Handles(m, call) {
		return m.Read(rows, call)
	}
	p := m.(machine.Publisher)
	call.Seq, call.Time, call.LeaseLag = 0, 0, 0 // of an ordered call
	head := layoutOf(p).Head(rows)
	a := Answer{Status: Malformed}
	if op, versioned := bytes.CutPrefix(call.Op, VersionedRead(nil)); versioned {
		call.Op = op
		if result, _, ok := p.Read(rows, call); ok {
			a = Answer{Through: head.Version, Result: result}
		}
	} else if q, ok := DecodeQuery(call.Op); ok {
		if a = judge(p, rows, call, q); a.Status == OK {
			a = page(layoutOf(p), rows, head, q)
		}
	}
	return a.Encode(), head.Version, true
}

func layoutOf(p machine.Publisher) eventrow.Log { return eventrow.Log(p.EventLog().Prefix) }

// judge asks the machine about each topic. One refused topic refuses all, because leaving it out would hide events.
func judge(p machine.Publisher, rows machine.Rows, call machine.Call, q Query) Answer {
	call.Op = nil
	machine.Pay(rows, len(q.Topics))
	for _, topic := range q.Topics {
		if !p.MayFollow(rows, call, topic) {
			return Answer{Status: Refused, Result: []byte(topic)}
		}
	}
	return Answer{}
}

func page(log eventrow.Log, rows machine.Rows, head eventrow.Head, q Query) Answer {
	if q.From == 0 {
		return Answer{Through: head.Version}
	}
	gaps, seen := log.Gaps(rows), q.From-1
	switch {
	case seen > head.Version: // reads are linearizable, so it is a version of another history
		return Answer{Status: Lost, Through: head.Version}
	case q.From < head.First:
		return Answer{Status: Lost, Through: head.First - 1}
	case gaps.Leave(seen) != seen:
		return Answer{Status: Lost, Through: gaps.Leave(seen)}
	case q.To < q.From:
		return Answer{Through: seen}
	}
	// A liar can raise the version that f+1 replicas report to any number between two true ones.
	a := Answer{Through: gaps.Leave(min(q.To, head.Version))}
	passed, size := 0, 0
	scan(log, rows, q.From, a.Through, func(e machine.Event) bool {
		passed, size = passed+1, size+len(e.Topic)+len(e.Value)
		if _, wanted := slices.BinarySearch(q.Topics, e.Topic); wanted {
			e.Value = bytes.Clone(e.Value)
			a.Events = append(a.Events, e)
		}
		full := passed == pageEvents || size >= pageBytes
		if full {
			a.Through = e.Position
		}
		return !full
	})
	return a
}

// scan yields the events from one position to another. Their values are valid only during yield.
func scan(log eventrow.Log, rows machine.Rows, from, to uint64, yield func(machine.Event) bool) {
	if from > to {
		return
	}
	rows.Scan(log.EventKey(from), log.EventKey(to+1), func(key, row []byte) bool {
		e, ok := log.DecodeEvent(key, row)
		return !ok || yield(machine.Event(e))
	})
}
