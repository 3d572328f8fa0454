package proof

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/machine"
)

// Package host stores a keyspace under prefixOf. Keys in this package omit that prefix.
const machinePart = 1

// usageKey is the row whose last byte is 1 while the keyspace is partly deleted.
var usageKey = []byte{0, 0}

func prefixOf(keyspace []byte) []byte {
	hash := sha256.Sum256(keyspace)
	return slices.Concat([]byte{engine.SpaceRows}, hash[:])
}

func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// visitor takes a row of a scan, and reads its value only if it needs to.
type visitor = func(key []byte, value func() []byte) bool

// source is a keyspace at a checkpoint. Its scans are never of an empty interval. It
// panics with an error to end a Read, because a machine cannot cope with missing rows.
type source interface {
	scan(lo, hi []byte, back bool, yield visitor)
}

// run performs a query. The replica and the verifier share it, so they visit the same rows.
func run(m machine.Reader, from source, q *control.Query, under versions) (result []byte, version uint64, err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case error:
			err = cause
		default:
			err = fmt.Errorf("the state machine cannot read the rows: %v", cause)
		}
	}()
	if usage, _ := get(from, usageKey); bytes.HasSuffix(usage, []byte{1}) {
		return nil, 0, control.ProofNoCheckpoint
	}
	if err := protocol.MachineRangeOf(m).Check(under.machine); err != nil {
		return nil, 0, err
	}
	call := q.Call(under.protocol)
	call.MachineVersion = under.machine
	result, version, ok := m.Read(rows{from, under, q.Receipt}, call)
	if !ok {
		return nil, 0, control.ProofUnsupported
	}
	return result, version, nil
}

func get(from source, key []byte) (value []byte, ok bool) {
	from.scan(key, successor(key), false, func(_ []byte, read func() []byte) bool {
		value, ok = read(), true
		return false
	})
	return value, ok
}

// rows presents the machine's part of a source as machine.ProvenRows.
type rows struct {
	from    source
	under   versions
	receipt bool
}

func machineKey(key []byte) []byte { return slices.Concat([]byte{machinePart}, key) }

func (r rows) ForReceipt() bool              { return r.receipt }
func (r rows) Protocol() int                 { return r.under.protocol }
func (r rows) MachineVersion() int           { return r.under.machine }
func (r rows) Get(key []byte) ([]byte, bool) { return get(r.from, machineKey(key)) }
func (rows) Set(_, _ []byte)                 { panic(control.ProofUnsupported) }
func (rows) Add(_, _ []byte)                 { panic(control.ProofUnsupported) }
func (rows) Delete([]byte)                   { panic(control.ProofUnsupported) }

func (r rows) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	last := slices.Concat(prefix, bytes.Repeat([]byte{0xff}, rest))
	r.ScanLazy(prefix, successor(last), func(found []byte, read func() []byte) bool {
		if ok = len(found) == len(last); ok {
			key, value = found, read()
		}
		return !ok
	})
	return key, value, ok
}

func (r rows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.scan(lo, hi, false, func(key []byte, value func() []byte) bool { return yield(key, value()) })
}

func (r rows) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	r.scan(lo, hi, true, func(key []byte, value func() []byte) bool { return yield(key, value()) })
}

// ScanLazy keeps the values that the store passes over out of the proof.
func (r rows) ScanLazy(lo, hi []byte, yield visitor) { r.scan(lo, hi, false, yield) }

func (r rows) scan(lo, hi []byte, back bool, yield visitor) {
	from, to := machineKey(lo), machineKey(hi)
	if hi == nil {
		to[0]++
	}
	if bytes.Compare(from, to) < 0 {
		r.from.scan(from, to, back, func(key []byte, value func() []byte) bool { return yield(slices.Clip(key[1:]), value) })
	}
}

// IsRead reports whether a machine calls an operation a read. That follows from the
// operation alone, so it is asked about an empty keyspace.
func IsRead(m machine.Reader, keyspace, op []byte) bool {
	empty := &provenState{spans: []Span{{Hi: []byte{machinePart + 1}}}}
	_, _, err := run(m, empty, &control.Query{Keyspace: keyspace, Op: op}, versions{protocol.Newest, protocol.MachineRangeOf(m).Newest})
	return err == nil
}
