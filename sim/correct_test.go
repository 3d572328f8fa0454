package sim_test

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// The key-value store has every optional interface of the first releases, and keeps their contracts.
func TestCheckPassesTheStore(t *testing.T) {
	sim.CheckWith(t, sim.CheckOptions{Runs: int(testenv.Runs(32)), Machine: func() machine.Machine { return kv.Machine{} }, Operation: func(c *sim.Chooser, _ sim.Exchange) []byte {
		key, lease := []byte{'a' + byte(c.Choose(20))}, int64(c.Choose(3))
		all := kv.Interval{Key: []byte("a"), End: []byte("z")}
		put := kv.Put{Key: key, Value: make([]byte, c.Scale(1, 3000)), Lease: lease}
		op := []kv.Op{put, put, put, kv.Range{Interval: all}, kv.Range{Interval: kv.Interval{Key: key}},
			kv.DeleteRange{Interval: all}, kv.Grant{ID: lease, TTL: int64(c.Scale(1, 3600))}, kv.Revoke{ID: lease},
			kv.Txn{Then: []kv.Op{put, kv.Range{Interval: all}}}, kv.Compact{Revision: int64(c.Choose(20))}}[c.Choose(10)].Encode()
		return op[:len(op)-c.Choose(16)/15]
	}})
}

// ticker has a timer that never ends, and that waits until its deadline has passed.
type ticker struct{ periodMillis int64 }

func (k ticker) Execute(rows machine.Rows, call machine.Call) []byte {
	if k.Due(rows) == 0 {
		setNumber(rows, "due", call.Time+k.periodMillis)
	}
	return nil
}

func (ticker) Due(rows machine.Rows) int64 { return number(rows, "due") }

func (k ticker) Expire(rows machine.Rows, time int64) {
	if due := k.Due(rows); due < time {
		setNumber(rows, "due", due+k.periodMillis)
	}
}

func noOperation(*sim.Chooser, sim.Exchange) []byte { return nil }

func TestCheckPassesEndlessTimers(t *testing.T) {
	for _, period := range []int64{1, 30_000, 1 << 62} {
		sim.CheckWith(t, sim.CheckOptions{Runs: 1, Machine: func() machine.Machine { return ticker{period} }, Operation: noOperation})
	}
}

// scanner does more than a tentative run may, so the replica's rows end that run with a panic.
type scanner struct{}

func (scanner) KeepsAllStateInRows() {}

func (scanner) Execute(rows machine.Rows, _ machine.Call) []byte {
	for range 200 {
		rows.Scan([]byte("a"), []byte("b"), func(_, _ []byte) bool { return true })
	}
	return nil
}

func TestCheckDoesNotBlameAMachineForAPanicOfItsRows(t *testing.T) {
	sim.CheckWith(t, sim.CheckOptions{Runs: 1, Machine: func() machine.Machine { return scanner{} }, Operation: noOperation})
}

// declared is a machine with any name and versions.
type declared struct {
	ticker
	name           string
	oldest, newest int
}

func (d declared) MachineName() string                   { return d.name }
func (d declared) MachineVersions() (oldest, newest int) { return d.oldest, d.newest }

func TestCheckJudgesDeclarations(t *testing.T) {
	release := func(name string, oldest, newest int) func() machine.Machine {
		return func() machine.Machine { return declared{ticker{1000}, name, oldest, newest} }
	}
	for want, o := range map[string]sim.CheckOptions{
		"":                         {Machine: release("a", 3, 4), Previous: release("a", 2, 3)},
		"needs a Machine":          {},
		"MachineVersions returns":  {Machine: release("a", 0, 1)},
		"MachineName returns":      {Machine: release("a b", 1, 1)},
		"name changes":             {Machine: release("b", 1, 1), Previous: release("a", 1, 1)},
		"needs one that both have": {Machine: release("a", 2, 2), Previous: release("a", 1, 1)},
	} {
		var found findings
		o.Operation, o.Seed, o.Runs = noOperation, 2, 1
		sim.CheckWith(&found, o)
		if got := strings.Join(found, "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
