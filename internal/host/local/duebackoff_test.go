package local

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/machine"
)

// alwaysDue is a machine that stays due from its first operation on, until its step deletes the row "due".
type alwaysDue func(rows machine.Rows, now []byte)

func (alwaysDue) Execute(rows machine.Rows, call machine.Call) []byte {
	rows.Set([]byte("due"), nil)
	return call.Op
}

func (alwaysDue) Due(rows machine.Rows) int64 {
	if _, due := rows.Get([]byte("due")); due {
		return 1
	}
	return 0
}

func (m alwaysDue) Expire(rows machine.Rows, now int64) {
	m(rows, binary.BigEndian.AppendUint64(nil, uint64(now)))
}

// idleSecond orders the slots that an idle group asks for in a second, each of which takes a millisecond.
func (x *governed) idleSecond() (slots int) {
	for range 1000 {
		if x.Wall++; x.due() != 0 && x.due() <= x.Wall {
			x.Batch()
			slots++
		}
	}
	return slots
}

func TestOnlyAnExpireWithoutWorkIsSlowed(t *testing.T) {
	for name, c := range map[string]struct {
		step  alwaysDue
		stuck bool
	}{
		"nothing":       {func(machine.Rows, []byte) {}, true},
		"only a scan":   {func(rows machine.Rows, _ []byte) { machine.Pay(rows, 2*cheapStep) }, true},
		"a counter":     {func(rows machine.Rows, now []byte) { rows.Set([]byte("count"), now) }, true},
		"one row each":  {func(rows machine.Rows, now []byte) { rows.Set(now, nil) }, false},
		"a scan's page": {func(rows machine.Rows, now []byte) { machine.Pay(rows, 2*cheapStep); rows.Set([]byte("cursor"), now) }, false},
	} {
		for _, version := range []int{protocol.V2, protocol.Newest} {
			x := govern(exectest.NewAt(t, c.step, version))
			var named []string
			x.OnStuckDeadline(func(keyspace []byte) { named = append(named, string(keyspace)) })
			x.Batch(x.Next([]byte("jobs"), 2, []byte("start")))
			x.idleSecond()
			wantSlots, wantNamed := 1000, []string(nil)
			if c.stuck {
				wantSlots, wantNamed = 1000/maxDuePause, []string{"jobs"}
			}
			if slots := x.idleSecond(); slots != wantSlots || !slices.Equal(named, wantNamed) {
				t.Errorf("%s, protocol %d: %d slots a second and the names %q, want %d and %q", name, version, slots, named, wantSlots, wantNamed)
			}
		}
	}
}

// A pause inside a pass would make a working timer wait for it once for every mostDue stuck keyspaces.
func TestStuckKeyspacesPauseOnlyBetweenPasses(t *testing.T) {
	const slotsPerPass, mostDue = 3, 64 // keyspaces in a slot
	cured := false
	x := govern(exectest.New(t, alwaysDue(func(rows machine.Rows, _ []byte) {
		if cured {
			rows.Delete([]byte("due"))
		}
	})))
	for i := range slotsPerPass * mostDue {
		x.Batch(x.Next(fmt.Append(nil, "jobs", i), 2, []byte("start")))
	}
	x.idleSecond()
	if slots := x.idleSecond(); slots < 4*slotsPerPass || slots > 5*slotsPerPass {
		t.Errorf("%d slots a second, want five passes of %d", slots, slotsPerPass)
	}
	cured = true
	x.idleSecond()
	x.Batch(x.Next([]byte("jobs"), 2, []byte("start")))
	if due := x.due(); due != 1 {
		t.Errorf("after the backlog has ended, a deadline in the past is due at %d", due)
	}
}
