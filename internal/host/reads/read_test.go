package reads

import (
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/machine"
)

// toll is a machine whose operations name their cost. Any other has a result of 1 MiB.
type toll struct{ runs int }

func (m *toll) Execute(rows machine.Rows, call machine.Call) []byte {
	m.runs++
	cost, err := strconv.Atoi(string(call.Op))
	if err != nil {
		return make([]byte, 1<<20)
	}
	machine.Pay(rows, cost)
	return call.Op
}

func (m *toll) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	return m.Execute(rows, call), 0, true
}

func (*toll) Version(machine.Rows) uint64 { return 0 }

func (l *served) readAs(client auth.PublicKey, op string) message.ReadKind {
	a, _ := l.Read(&pbft.DueRead{Reading: pbft.Reading{Client: client, Read: &message.Read{Keyspace: []byte("space"), Ops: [][]byte{[]byte(op)}}}}, 0)
	return a.Items[0].Kind
}

func TestScanLeavesOthersTheirReads(t *testing.T) {
	l := serve(exectest.New(t, &toll{}))
	heavy, light := l.Client.Public(), auth.PublicKey{1}
	l.Founding.Policy.Put(directory.Client{Key: light, Rights: directory.Write})
	l.Ask(l.Request(0, 1, "1"))
	for round := range 2 {
		l.BeginRound()
		got := []message.ReadKind{l.readAs(heavy, "200000"), l.readAs(heavy, "200000"), l.readAs(heavy, "200000"), l.readAs(heavy, "1"), l.readAs(light, "1")}
		if want := []message.ReadKind{message.ReadRows, message.ReadRetry, message.ReadRetry, message.ReadRetry, message.ReadRows}; !slices.Equal(got, want) {
			t.Errorf("round %d: the reads ended as %v, want %v", round, got, want)
		}
	}
}

// pacer is a machine whose reads pass 1,024 rows as often as their one byte says.
type pacer struct{ toll }

func (*pacer) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	for range call.Op[0] {
		rows.Scan(nil, nil, func(_, _ []byte) bool { return true })
	}
	return call.Op, 0, true
}

func TestLongScansAreOrderedBesideOthers(t *testing.T) {
	l := serve(exectest.New(t, &pacer{}))
	for i := range 1024 {
		l.State.Rows.Write(engine.Set, strconv.AppendInt(exec.MachinePrefix([]byte("space")), int64(i), 10), nil)
	}
	for contended, long := range map[bool]message.ReadKind{false: message.ReadRows, true: message.ReadRefused} {
		l.SetContention(func(auth.PublicKey) bool { return contended })
		l.BeginRound()
		read := &message.Read{Keyspace: []byte("space"), Ops: [][]byte{{32}, {32}, {64}, {1}}}
		a, _ := l.Read(&pbft.DueRead{Reading: pbft.Reading{Client: l.Client.Public(), Read: read}}, 0)
		for i, want := range []message.ReadKind{message.ReadRows, message.ReadRows, long, long} {
			if a.Items[i].Kind != want {
				t.Errorf("contended %v: read %d ended as %v, want %v", contended, i, a.Items[i].Kind, want)
			}
		}
	}
}

// Costs bound reads, so a witness that borrows must refuse the same ones.
func TestBorrowTakesOfTheBudgetWhatGetDoes(t *testing.T) {
	x := exectest.New(t, &toll{})
	x.State.Rows.Write(engine.Set, append(exec.MachinePrefix(left), "row"...), make([]byte, 1000))
	for key, want := range map[string]int{"row": 1 + 1000/64, "absent": 1} {
		got, borrowed := 0, 0
		withBudget(x.Rows(left), &got).Get([]byte(key))
		withBudget(x.Rows(left), &borrowed).Borrow([]byte(key))
		if got != -want || borrowed != -want {
			t.Errorf("%s: Get takes %d and Borrow %d, want %d", key, -got, -borrowed, want)
		}
	}
}

// Without the mark, a client would take the answer's slot for one that has passed the read barrier [I8].
func TestOnlyAnswersToEarlyReadsAreMarked(t *testing.T) {
	l := serve(exectest.New(t, &toll{}))
	l.Ask(l.Request(0, 1, "1"))
	for _, client := range []auth.PublicKey{l.Client.Public(), {1}} { // the second key is refused
		for _, early := range []bool{false, true} {
			d := pbft.Reading{Client: client, Read: &message.Read{Keyspace: left, Ops: [][]byte{[]byte("1")}, Early: early}}
			plain, _ := l.Read(&pbft.DueRead{Reading: d}, 0)
			indexed := l.BeginIndexed(d, message.ReadPoint{}, 0)
			indexed.Run()
			indexed.Finish()
			if plain.IsEarly() != early || indexed.Answer.IsEarly() != early {
				t.Errorf("early is %t for the read, %t for its plain answer, and %t for its indexed one",
					early, plain.IsEarly(), indexed.Answer.IsEarly())
			}
		}
	}
}
