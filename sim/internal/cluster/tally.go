package cluster

import (
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// tally is a custom machine whose writes, reads, timers and restores all depend on the version of its
// logic. Like a real program, it treats any version above its newest as that one.
type tally struct{ protocol.MachineRange }

// The operations of a tally are one of these bytes and a unique number.
const (
	tallyAdd   = 'a'
	tallyLater = 'l' // adds once more after a while
	tallyRead  = 'r'
)

// Its rows each hold a number.
const (
	tallyVersion  = "version"
	tallyTotal    = "total"
	tallyDeadline = "deadline"
	tallySaved    = "saved" // the version of a backup, during its restore
)

func tallyOp(kind byte) func(unique int64) []byte {
	return func(unique int64) []byte { return binary.BigEndian.AppendUint64([]byte{kind}, uint64(unique)) }
}

func numberAt(rows machine.Rows, key string) uint64 {
	if value, ok := rows.Get([]byte(key)); ok {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}

func setNumber(rows machine.Rows, key string, n uint64) {
	rows.Set([]byte(key), binary.BigEndian.AppendUint64(nil, n))
}

// MachineVersions implements machine.Versioned.
func (m tally) MachineVersions() (oldest, newest int) { return m.Oldest, m.Newest }

func (m tally) add(rows machine.Rows, version int) {
	setNumber(rows, tallyTotal, numberAt(rows, tallyTotal)+1<<(16*(min(version, m.Newest)-1)))
	setNumber(rows, tallyVersion, m.Version(rows)+1)
}

// Execute implements machine.Machine.
func (m tally) Execute(rows machine.Rows, call machine.Call) []byte {
	if result, _, ok := m.Read(rows, call); ok {
		return result
	}
	if m.add(rows, call.MachineVersion); call.Op[0] == tallyLater && m.Due(rows) == 0 {
		setNumber(rows, tallyDeadline, uint64(call.Time+second/2))
	}
	return fmt.Append(nil, numberAt(rows, tallyTotal))
}

// Read implements machine.Reader.
func (m tally) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	if len(call.Op) > 0 && call.Op[0] != tallyRead {
		return nil, 0, false
	}
	return fmt.Append(nil, numberAt(rows, tallyTotal), min(call.MachineVersion, m.Newest), machine.MachineVersionOf(rows)), m.Version(rows), true
}

// Version implements machine.Reader.
func (tally) Version(rows machine.Rows) uint64 { return numberAt(rows, tallyVersion) }

// Due implements machine.Timed.
func (tally) Due(rows machine.Rows) int64 { return int64(numberAt(rows, tallyDeadline)) }

// Expire implements machine.Timed.
func (m tally) Expire(rows machine.Rows, time int64) {
	if due := m.Due(rows); due != 0 && due <= time {
		rows.Delete([]byte(tallyDeadline))
		m.add(rows, machine.MachineVersionOf(rows))
	}
}

// Tombstone implements machine.Tombstoner.
func (m tally) Tombstone(rows machine.Rows) (key, value []byte) {
	return []byte(tallyVersion), binary.BigEndian.AppendUint64(nil, m.Version(rows)+1)
}

// RestoreRow implements machine.Restorer.
func (tally) RestoreRow(rows machine.Rows, key, value []byte) {
	if string(key) == tallyVersion {
		key = []byte(tallySaved)
	}
	rows.Set(key, value)
}

// FinishRestore implements machine.Restorer.
func (m tally) FinishRestore(rows machine.Rows, call machine.Call) {
	setNumber(rows, tallyVersion, max(m.Version(rows), numberAt(rows, tallySaved), call.Floor))
	rows.Delete([]byte(tallySaved))
	m.add(rows, call.MachineVersion)
}

// tappedTally is the tally of a node's program. It requires that it gets only versions that it has.
type tappedTally struct {
	tally
	tap
}

func (m tappedTally) require(version int) {
	m.by.n.w.require(m.Has(version), "upgrade: node %d ran machine version %d, and its program has %s", m.by.n.id, version, m.MachineRange)
}

// Execute implements machine.Machine.
func (m tappedTally) Execute(rows machine.Rows, call machine.Call) []byte {
	m.require(call.MachineVersion)
	return m.execute(m.tally, rows, call)
}

// Read implements machine.Reader.
func (m tappedTally) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	m.require(call.MachineVersion)
	return m.tally.Read(rows, call)
}

// Expire implements machine.Timed.
func (m tappedTally) Expire(rows machine.Rows, time int64) {
	m.require(machine.MachineVersionOf(rows))
	m.expire(m.tally, rows, time)
}

// FinishRestore implements machine.Restorer.
func (m tappedTally) FinishRestore(rows machine.Rows, call machine.Call) {
	m.require(call.MachineVersion)
	m.finishRestore(m.tally, rows, call)
}

// withTally makes a setup run programs of the tally that have one version at first.
func withTally(s setup, version int) setup {
	s.machineVersion = version
	s.custom = &custom{reference: tally{protocol.MachineRange{Oldest: 1, Newest: 4}}, write: tallyOp(tallyAdd), read: tallyOp(tallyRead),
		tapped: func(t tap) machine.Machine { return tappedTally{tally{t.by.n.program}, t} }}
	return s
}
