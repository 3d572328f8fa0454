package service

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/machine"
)

// Everything in this file is replicated and never changes. docs/adr/0028-service-formats.md
// describes it, and TestFormatsAreFrozen pins it.

// The limits of the package documentation.
const (
	maxNameBytes         = 64
	maxKeyBytes          = 1 << 10
	maxValueBytes        = 1 << 20
	maxMethodResultBytes = 64 << 10 // it is stored until the caller can no longer ask for it
	maxQueryResultBytes  = 1 << 20
	maxErrorBytes        = 256
	maxWrites            = 1 << 14 // rows, events and tokens of one handler
	maxWrittenBytes      = 8 << 20
)

// stepCost ends a step of timers or of the sweep, in the unit of [machine.Pay]: 16,384 rows, or 1 MiB.
const stepCost = 1 << 14

// The first byte of a row's key.
const (
	rowCounter     = 'c' // name → value 8
	rowDue         = 'd' // time 8, name, key → lease lag 8, failures 1; from protocol version 7, also delay 8
	rowEvents      = 'e' // the machine.EventLog
	rowLane        = 'l' // client key 32, slot 2 → laneRecord
	rowMap         = 'm' // name, key → value
	rowTimerOffset = 'o' // → milliseconds 8; see timerrestore.go
	rowQueue       = 'q' // name → first 8, next 8; and name, index 8 → value
	rowReserve     = 'r' // → bytes 8; see space.go
	rowLaneSweep   = 's' // → time 8, the key at which to go on
	rowTimer       = 't' // name, key → time 8
)

var eventLog = machine.EventLog{Prefix: rowEvents}

// opKind is the first byte of an operation.
type opKind byte

const (
	opQuery     opKind = 1 + iota // name, request
	opCall                        // name, request
	opCallOnce                    // opID, name, request
	opShrinking                   // as opCallOnce, for when space has run out; see space.go
	opSettle                      // opID
)

// status is the first byte of a result.
type status byte

const (
	statusOK        status = iota // the result follows
	statusError                   // the text of an Error follows
	statusLaneTaken               // another caller has the slot
	statusBadTime                 // the deadline is over or too far off; the keyspace's time follows
	statusCancelled               // the operation has not run, and never will
	statusForgotten               // the operation may have run
	statusGrows                   // an opShrinking would not have freed space, and gets none of the reserve
)

func (s status) with(body []byte) []byte {
	return append(append(make([]byte, 0, 1+len(body)), byte(s)), body...)
}

func refusal(e Error) []byte { return statusError.with([]byte(e)) }

// opID names one attempt of a call; see lanes.go.
type opID struct {
	slot     uint16
	owner    uint64
	number   uint64
	deadline int64
}

const opIDBytes = 2 + 3*8

type operation struct {
	kind    opKind
	id      opID
	name    []byte
	request []byte
}

func (o operation) encode() []byte {
	op := append(make([]byte, 0, 2+opIDBytes+len(o.name)+len(o.request)), byte(o.kind))
	if o.kind >= opCallOnce {
		op = binary.BigEndian.AppendUint16(op, o.id.slot)
		op = appendUint64(op, o.id.owner, o.id.number, uint64(o.id.deadline))
	}
	if o.kind == opSettle {
		return op
	}
	return append(appendName(op, o.name), o.request...)
}

// decodeOperation returns slices of op.
func decodeOperation(op []byte) (o operation, ok bool) {
	if len(op) == 0 || opKind(op[0]) < opQuery || opKind(op[0]) > opSettle {
		return o, false
	}
	o.kind, op = opKind(op[0]), op[1:]
	if o.kind >= opCallOnce {
		if len(op) < opIDBytes || binary.BigEndian.Uint16(op) >= laneSlots {
			return o, false
		}
		o.id = opID{binary.BigEndian.Uint16(op), uint64At(op[2:], 0), uint64At(op[2:], 1), int64(uint64At(op[2:], 2))}
		op = op[opIDBytes:]
	}
	if o.kind == opSettle {
		return o, len(op) == 0
	}
	o.name, o.request, ok = cutName(op)
	return o, ok
}

func isKind(op []byte, kinds ...opKind) bool {
	return len(op) > 0 && slices.Contains(kinds, opKind(op[0]))
}

// appendName appends a name after a byte with its length.
func appendName[T string | []byte](to []byte, name T) []byte {
	return append(append(to, byte(len(name))), name...)
}

func cutName(b []byte) (name, rest []byte, ok bool) {
	if len(b) == 0 || len(b) <= int(b[0]) {
		return nil, nil, false
	}
	end := 1 + int(b[0])
	return b[1:end], b[end:], true
}

func appendUint64(to []byte, numbers ...uint64) []byte {
	to = slices.Grow(to, 8*len(numbers))
	for _, n := range numbers {
		to = binary.BigEndian.AppendUint64(to, n)
	}
	return to
}

// uint64At returns the i-th number of a row, or 0 if the row is absent.
func uint64At(row []byte, i int) uint64 {
	if len(row) < 8*(i+1) {
		return 0
	}
	return binary.BigEndian.Uint64(row[8*i:])
}

// rowPrefix returns the start of the keys of a named collection. Appending to it copies it.
func rowPrefix(kind byte, name string) []byte {
	return slices.Clip(appendName([]byte{kind}, checkName(name)))
}

// checkName panics, because names are constants of the program.
func checkName(name string) string {
	if name == "" || len(name) > maxNameBytes || slices.ContainsFunc([]byte(name), func(c byte) bool { return c <= ' ' || c > '~' }) {
		panic(fmt.Sprintf("service: the name %q is not 1 to %d printable ASCII characters without spaces", name, maxNameBytes))
	}
	return name
}

// supported panics if a declaration has a type that cannot be encoded.
func supported[T any](name string, newCodec func() (T, error)) T {
	codec, err := newCodec()
	if err != nil {
		panic(fmt.Sprintf("service: cannot declare %q: %v", name, err))
	}
	return codec
}
