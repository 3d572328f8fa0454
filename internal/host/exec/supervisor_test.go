package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

type idle struct{}

func (idle) Execute(machine.Rows, machine.Call) []byte    { return nil }
func (idle) CommitPart(machine.Rows, machine.Call, int64) {}
func (idle) LeavesOutcome([]byte) bool                    { return false }
func (idle) PartLinks(_, _ []byte) int                    { return 0 }
func (idle) Due(machine.Rows) int64                       { return 0 }
func (idle) Expire(machine.Rows, int64)                   {}

// callHooks passes each place of a slot at which a Supervisor is asked about a request.
func callHooks(x *solo, slot *tracked, rows *scoped, q *message.Request, s *session) {
	k := x.callsIn(slot, q.Keyspace)
	x.tellAdmission(slot, q, s)
	k.execute(idle{}, rows, machine.Call{})
	k.expire(idle{}, rows, 0)
	k.commitPart(idle{}, rows, machine.Call{}, 0)
}

func TestRunningGroupPaysNothingForSupervision(t *testing.T) {
	x := newSolo(t, idle{})
	slot, q, s := x.track(), x.request(1, 1, "op"), &session{}
	rows := slot.scope(q.Keyspace, partMachine)
	allocs := testing.AllocsPerRun(10, func() { callHooks(x, slot, rows, q, s) })
	if allocs != 0 || slot.cost != 0 {
		t.Errorf("the hooks make %v allocations, and cost %d", allocs, slot.cost)
	}
}

// doubter is a Supervisor that reads or writes in each hook, and gives up every operation.
type doubter struct{ Supervisor }

func (doubter) Enter(e Editor, _ []byte) bool {
	e.Env().Control.Get([]byte("row"))
	return true
}

func (doubter) Admitted(a Admission)                              { a.Vacant() }
func (doubter) BeforeExpire(_ []byte, rows machine.Rows, _ int64) { rows.Set([]byte("guard"), nil) }
func (doubter) Commit(machine.Rows, machine.Call, func())         {}

func (doubter) Repeat(rows machine.Rows, _ machine.Call, _ func() ([]byte, message.ReplyStatus)) (
	[]byte, message.ReplyStatus, bool) {
	rows.Delete([]byte("row"))
	return nil, message.Refused, false
}

// The old group has not paid for that work, so its cost would postpone requests and expiries that have happened.
func TestWorkOfASupervisorCostsNothing(t *testing.T) {
	x := newSolo(t, counter{})
	x.done(x.request(1, 1, "a"), "a")
	x.Supervise(doubter{})
	slot, q := x.track(), x.request(1, 2, "op")
	callHooks(x, slot, slot.scope(q.Keyspace, partMachine), q, &session{})
	if slot.written() == 0 || slot.cost != 0 || slot.replaced != 0 {
		t.Errorf("it has written %d bytes, cost %d, and replaced %d bytes", slot.written(), slot.cost, slot.replaced)
	}
}
