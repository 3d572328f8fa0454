package exec

import (
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/kv"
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

func (l *solo) readAs(client auth.PublicKey, op string) message.ReadKind {
	a, _ := l.Read(&pbft.DueRead{Reading: pbft.Reading{Client: client, Read: &message.Read{Keyspace: []byte("space"), Ops: [][]byte{[]byte(op)}}}}, 0)
	return a.Items[0].Kind
}

func TestExtraWorkIsCharged(t *testing.T) {
	for op, want := range map[string]int{"200000": 200_000, "long": 1 << 20 / 64} {
		l, charged := newSolo(t, &toll{}), map[auth.PublicKey]int{}
		l.OnWork(func(client auth.PublicKey, units int) { charged[client] += units })
		expect := func(path string) {
			if got := charged[l.client.Public()]; got < want-2*plainCost || got > want {
				t.Errorf("the %s operation %q was charged %d units, want about %d", path, op, got, want)
			}
			clear(charged)
		}
		l.ask(l.request(0, 1, op))
		expect("ordered")
		l.BeginRound()
		l.readAs(l.client.Public(), op)
		expect("unordered")
	}
}

func TestPlainOperationsAreNoExtraWork(t *testing.T) {
	l := newSolo(t, kv.Machine{})
	l.OnWork(func(_ auth.PublicKey, units int) { t.Errorf("%d units were charged", units) })
	put := func(size int) string { return string(kv.Put{Key: []byte("k"), Value: make([]byte, size)}.Encode()) }
	l.ask(l.request(0, 1, put(1<<20)))
	l.ask(l.request(0, 2, slices.Repeat([]string{put(1000)}, message.MaxOperations)...))
	l.BeginRound()
	l.readAs(l.client.Public(), string(kv.Range{Interval: kv.Key([]byte("k"))}.Encode()))
	if ordered, reads := l.Operations(); ordered != 1+message.MaxOperations || reads != 1 {
		t.Errorf("%d puts and %d gets ran", ordered, reads)
	}
}

func TestRequestEndsAfterALongScan(t *testing.T) {
	for version, want := range map[int]int{protocol.V3: 11, protocol.Newest: 1} {
		m := &toll{}
		l := newSolo(t, m)
		l.Founded, l.Founding.Policy = version, directory.FirstPolicy(version)
		l.Founding.Policy.Put(directory.Client{Key: l.client.Public(), Rights: directory.Write})
		l.ask(l.request(0, 1, slices.Repeat([]string{"200000"}, 16)...))
		if m.runs != want {
			t.Errorf("protocol %d: one request ran %d scans, want %d", version, m.runs, want)
		}
	}
}

func TestScanLeavesOthersTheirReads(t *testing.T) {
	l := newSolo(t, &toll{})
	heavy, light := l.client.Public(), auth.PublicKey{1}
	l.Founding.Policy.Put(directory.Client{Key: light, Rights: directory.Write})
	l.ask(l.request(0, 1, "1"))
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
	l := newSolo(t, &pacer{})
	for i := range 1024 {
		l.state.Rows.Write(engine.Set, strconv.AppendInt(MachinePrefix([]byte("space")), int64(i), 10), nil)
	}
	for contended, long := range map[bool]message.ReadKind{false: message.ReadRows, true: message.ReadRefused} {
		l.SetContention(func(auth.PublicKey) bool { return contended })
		l.BeginRound()
		read := &message.Read{Keyspace: []byte("space"), Ops: [][]byte{{32}, {32}, {64}, {1}}}
		a, _ := l.Read(&pbft.DueRead{Reading: pbft.Reading{Client: l.client.Public(), Read: read}}, 0)
		for i, want := range []message.ReadKind{message.ReadRows, message.ReadRows, long, long} {
			if a.Items[i].Kind != want {
				t.Errorf("contended %v: read %d ended as %v, want %v", contended, i, a.Items[i].Kind, want)
			}
		}
	}
}
