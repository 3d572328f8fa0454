package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// sparing is the key-value machine with a row that it can do without.
type sparing struct{ kv.Machine }

var spareRow = []byte{0xfe}

func (sparing) FreeSpace(rows machine.Rows) { rows.Delete(spareRow) }

func TestMachineFreesSpaceOnlyBeforeARefusalAtItsQuota(t *testing.T) {
	const quota = 1 << 20
	put, get := kv.Put{Key: []byte("k")}, kv.Range{Interval: kv.Key([]byte("k"))}
	for name, c := range map[string]struct {
		version int
		op      kv.Op
		used    int64
		shared  bool // a shared quota is reached
		want    message.ReplyStatus
		freed   bool
	}{
		"below the quota":   {protocol.V7, put, quota - 1, false, message.Done, false},
		"at it":             {protocol.V7, put, quota, false, message.Done, true},
		"far above it":      {protocol.V7, put, 2 * quota, false, message.OverQuota, true},
		"at a shared quota": {protocol.V7, put, quota / 2, true, message.OverQuota, true},
		"a read":            {protocol.V7, get, quota, false, message.Done, false},
		"under version 6":   {protocol.V6, put, quota, false, message.OverQuota, false},
	} {
		newSolo(t, nil).inSlot(c.version, func(x *tracked) {
			rows := x.metered(tenant)
			rows.Set(spareRow, make([]byte, 100))
			rows.usage.bytes, rows.usage.blocked = c.used, c.shared
			_, got := executeLimited(sparing{}, rows, machine.Call{Protocol: c.version, Op: c.op.Encode(), Limits: machine.Limits{QuotaBytes: quota}})
			if _, kept := rows.Get(spareRow); got != c.want || kept == c.freed {
				t.Errorf("%s: the status is %v, and the row is kept: %t", name, got, kept)
			}
		})
	}
}

// unpromisedBoard is a machine whose events may give way.
type unpromisedBoard struct{ bulletin.Machine }

func (unpromisedBoard) Grows([]byte) bool                { return true }
func (unpromisedBoard) Tells([]byte) bool                { return false }
func (unpromisedBoard) PromisesEvents(machine.Rows) bool { return false }

func TestEventsGiveWayOnlyToAnOperationThatRuns(t *testing.T) {
	const quota = 1000
	for name, c := range map[string]struct {
		valueBytes int
		shared     bool // a shared quota is reached too
		want       message.ReplyStatus
	}{
		"at its own quota":      {1, false, message.Done},
		"at both quotas":        {1, true, message.OverQuota},
		"longer than its quota": {quota, false, message.OverQuota},
	} {
		newSolo(t, nil).inSlot(protocol.V8, func(x *tracked) {
			rows := x.metered(tenant)
			call := machine.Call{Protocol: protocol.V8, MachineVersion: 1, Limits: machine.Limits{QuotaBytes: quota},
				Op: bulletin.Op{Verb: bulletin.Post, Topic: "a", N: 1, Value: make([]byte, c.valueBytes)}.Encode()}
			unpromisedBoard{}.Execute(rows, call)
			rows.usage.bytes, rows.usage.blocked = quota, c.shared
			_, got := executeLimited(unpromisedBoard{}, rows, call)
			oldest, _ := bulletin.Log.Oldest(rows)
			if kept := oldest.Position == 1; got != c.want || kept == (got == message.Done) {
				t.Errorf("%s: the status is %v, and the event is kept: %t", name, got, kept)
			}
		})
	}
}
