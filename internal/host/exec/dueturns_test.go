package exec

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/machine"
)

// endless is a machine whose work never ends once it is due. An operation is the time at which it begins.
type endless struct {
	stepCost int
	steps    map[int64]int // by that time
}

func (*endless) Execute(rows machine.Rows, call machine.Call) []byte {
	rows.Set([]byte("due"), call.Op)
	return call.Op
}

func (*endless) Due(rows machine.Rows) int64 {
	raw, _ := rows.Get([]byte("due"))
	return int64(binary.BigEndian.Uint64(raw))
}

func (m *endless) Expire(rows machine.Rows, _ int64) {
	machine.Pay(rows, m.stepCost)
	m.steps[m.Due(rows)]++
}

func TestBacklogsTakeTurnsInBoundedSlots(t *testing.T) {
	const backlogs = 2 * mostDue
	for stepCost, perSlot := range map[int]int{1: mostDue, maxDueCost / 4: 4} {
		m := &endless{stepCost, map[int64]int{}}
		x := &table{solo: newSolo(t, m), numbers: map[string]uint64{}}
		for i := range backlogs {
			x.batch(x.next(fmt.Append(nil, "hostile", i), 2, binary.BigEndian.AppendUint64(nil, 1)))
		}
		x.batch(x.next(left, 2, binary.BigEndian.AppendUint64(nil, uint64(x.wall+1))))
		x.wall++
		for slots := 0; m.steps[x.wall] == 0; slots++ {
			clear(m.steps)
			x.batch()
			if m.steps[1] > perSlot || slots > 2*backlogs/perSlot {
				t.Fatalf("I9: slot %d takes %d steps of %d units, while another keyspace waits for its first", slots, m.steps[1], stepCost)
			}
		}
	}
}
