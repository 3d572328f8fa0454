package exec

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/machine"
)

// loginAllowance is how many bytes beyond the quota logins may use, because deleting keys needs one.
// At a shared quota it counts from zero, so a keyspace that stores more than this has none left.
const loginAllowance = 8 << 20

// executeLimited runs one operation of the machine on metered rows, within call.Limits.
// Unless the status is Done, the operation had no effect, although freeSpace may have deleted rows; see message.EncodeRejected.
//
// The write that reaches the quota is accepted, and none after it. A keyspace thus
// refuses either all growth or none, which is what etcd's NOSPACE alarm reports.
// The records of sessions do not count towards the quota, because they are bounded and expire.
func executeLimited(m machine.Machine, rows *scoped, call machine.Call) ([]byte, message.ReplyStatus) {
	u, limits := rows.usage, call.Limits
	if u == nil {
		return m.Execute(rows, call), message.Done
	}
	if u.closed(rows.t.control) && !endsLocks(m, call) {
		return nil, message.Refused
	}
	// A step may change the request's own session, so it is left to continueDeletions where that runs.
	_, timed := m.(machine.Timed)
	if u.deleting && (timed && rows.t.has(protocol.Drops) || !rows.t.deleteKeyspace(m, u.hash)) {
		return nil, message.Refused
	}
	if limits.OperationBytes > 0 && len(call.Op) > limits.OperationBytes {
		if _, own := m.(machine.SizeLimiter); !own {
			return nil, message.TooLarge
		}
	}
	if events.Handles(m, call) {
		result, _, _ := events.Read(m.(machine.Reader), unwritable{rows.t.scope(call.Keyspace, partMachine)}, call)
		return result, message.Done
	}
	freeSpace(m, rows, call)
	if !u.purging && u.blocked {
		limits.QuotaBytes = 0 // from which loginAllowance counts
	} else if limits.QuotaBytes == 0 || u.purging || u.bytes+rows.preparedBytes() < limits.QuotaBytes && int64(len(call.Op)) <= limits.QuotaBytes {
		return m.Execute(rows, call), message.Done
	}
	if logins, ok := m.(machine.Authenticator); ok && u.bytes-limits.QuotaBytes < loginAllowance && logins.IsLogin(call.Op) {
		return m.Execute(rows, call), message.Done
	}
	saver, ok := m.(machine.Saver)
	if !ok {
		return executeUnlessGrows(m, rows, call)
	}
	if saver.Grows(call.Op) && known(m, call.Protocol, call.Op) {
		return nil, message.OverQuota
	}
	return m.Execute(rows, call), message.Done
}

// unwritable are rows for a Read that runs in the order. Its reads count towards the batch's cost.
type unwritable struct{ *scoped }

func (unwritable) Set(_, _ []byte) {}
func (unwritable) Add(_, _ []byte) {}
func (unwritable) Delete([]byte)   {}

// known reports whether an operation exists in a protocol version. One that does not is
// malformed, as it is for the replicas of that version's release.
func known(m machine.Machine, version int, op []byte) bool {
	versioned, ok := m.(interface{ FirstProtocol(op []byte) int })
	return !ok || versioned.FirstProtocol(op) <= max(version, protocol.Oldest)
}

// executeUnlessGrows exempts the deletions of a machine that cannot point them out:
// it runs the operation and rolls it back if the rows grew.
func executeUnlessGrows(m machine.Machine, rows *scoped, call machine.Call) ([]byte, message.ReplyStatus) {
	var undo undoLog
	rows.usage.undo = &undo
	result := m.Execute(rows, call)
	if rows.usage.undo = nil; undo.growth <= 0 {
		return result, message.Done
	}
	for _, w := range slices.Backward(undo.writes) {
		rows.write(w.op, w.key, w.value)
	}
	return nil, message.OverQuota
}

// undoLog can revert one operation.
type undoLog struct {
	writes []undoWrite // one for each write of the operation, in order
	growth int64       // bytes
}

type undoWrite struct {
	op         engine.Op
	key, value []byte
}

// record precedes a write.
func (l *undoLog) record(rows *scoped, op engine.Op, key, value []byte) {
	w, old := undoWrite{op: engine.Delete, key: bytes.Clone(key)}, engine.Absent
	if before, ok := rows.Get(key); ok {
		w.op, w.value, old = engine.Set, bytes.Clone(before), len(before)
	}
	l.writes, l.growth = append(l.writes, w), l.growth+growth(op, key, value, old)
}
