package bulletin

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// Verb says what an Op does.
type Verb uint8

// The verbs. Each is answered with a number of 8 bytes, and a malformed operation with no bytes.
const (
	Post    Verb = iota // appends N events to Topic, and returns its count
	Count               // reads the count of Topic
	Touch               // writes without an event
	Ban                 // keeps the client key Value from following Topic
	Unban               // undoes that
	Compact             // deletes events, but for those of the last N versions
	verbEnd
)

// Op is one operation.
type Op struct {
	Verb   Verb
	Topic  string
	N      uint8
	Value  []byte // at most 64 KiB
	Unique int64  // only makes the operation differ from others
}

// Encode returns the operation's bytes.
func (op Op) Encode() []byte {
	var w wire.Writer
	w.U8(uint8(op.Verb))
	w.Bytes([]byte(op.Topic))
	w.U8(op.N)
	w.Bytes(op.Value)
	w.I64(op.Unique)
	return w.B
}

// Decode is the inverse of Encode.
func Decode(raw []byte) (op Op, ok bool) {
	r := wire.NewReader(raw)
	op = Op{Verb(r.U8()), string(r.Bytes(machine.MaxTopicBytes)), r.U8(), r.Bytes(64 << 10), r.I64()}
	return op, r.Done() == nil && op.Verb < verbEnd && (op.Verb != Post || op.Topic != "" && op.N > 0) &&
		(op.Verb != Ban && op.Verb != Unban || len(op.Value) == 32)
}

// Number returns the number of a result, or that of an event from its value.
func Number(b []byte) uint64 {
	r := wire.NewReader(b)
	return r.U64()
}

func encodeNumber(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// Log is the machine's event log.
var Log = machine.EventLog{Prefix: 'e'}

func countKey(topic string) []byte { return append([]byte{'c'}, topic...) }

func banKey(client []byte, topic string) []byte {
	return slices.Concat([]byte{'b'}, client, []byte(topic))
}

// Machine is the machine.
type Machine struct{}

var _ interface {
	machine.Publisher
	machine.Restorer
	machine.Stateless
} = Machine{}

// Execute implements machine.Machine.
func (m Machine) Execute(rows machine.Rows, call machine.Call) []byte {
	if result, _, reads := m.Read(rows, call); reads {
		return result
	}
	switch op, _ := Decode(call.Op); op.Verb {
	case Post:
		return post(rows, call, op)
	case Ban:
		rows.Set(banKey(op.Value, op.Topic), nil)
	case Unban:
		rows.Delete(banKey(op.Value, op.Topic))
	case Compact:
		version := Log.Version(rows)
		Log.Compact(rows, func(e machine.Event) bool { return e.Position+uint64(op.N) <= version })
	}
	return encodeNumber(Log.Advance(rows, call))
}

func post(rows machine.Rows, call machine.Call, op Op) []byte {
	stored, _ := rows.Get(countKey(op.Topic))
	count := Number(stored)
	for range op.N {
		count++
		if _, err := Log.Append(rows, call, op.Topic, append(encodeNumber(count), op.Value...)); err != nil {
			panic(err) // Decode has checked the bounds
		}
	}
	rows.Set(countKey(op.Topic), encodeNumber(count))
	return encodeNumber(count)
}

// Read implements machine.Reader.
func (Machine) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	op, valid := Decode(call.Op)
	if valid && op.Verb == Count {
		stored, _ := rows.Get(countKey(op.Topic))
		result = encodeNumber(Number(stored))
	}
	return result, Log.Version(rows), !valid || op.Verb == Count
}

// MayFollow implements machine.Publisher.
func (Machine) MayFollow(rows machine.Rows, call machine.Call, topic string) bool {
	_, banned := rows.Get(banKey(call.Principal[:], topic))
	return !banned
}

// EventLog implements machine.Publisher.
func (Machine) EventLog() machine.EventLog { return Log }

// Version implements machine.Reader.
func (Machine) Version(rows machine.Rows) uint64 { return Log.Version(rows) }

// Bump implements machine.Bumper.
func (Machine) Bump(rows machine.Rows, b machine.Bump) { Log.Bump(rows, b) }

// Tombstone implements machine.Tombstoner.
func (Machine) Tombstone(rows machine.Rows) (key, value []byte) { return Log.Tombstone(rows) }

// RestoreRow implements machine.Restorer.
func (Machine) RestoreRow(rows machine.Rows, key, value []byte) { Log.RestoreRow(rows, key, value) }

// FinishRestore implements machine.Restorer.
func (Machine) FinishRestore(rows machine.Rows, call machine.Call) { Log.FinishRestore(rows, call) }

// KeepsAllStateInRows implements machine.Stateless.
func (Machine) KeepsAllStateInRows() {}
