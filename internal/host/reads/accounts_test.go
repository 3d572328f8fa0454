package reads

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

// expectUses returns a function that compares the uses since its last call.
func (l *served) expectUses() func(step string, want ...string) {
	var got []string
	l.OnUse(func(u attribution.Use) {
		if u.Client != l.Client.Public() || string(u.Keyspace) != "space" {
			l.T.Errorf("a use names client %v and keyspace %q", u.Client, u.Keyspace)
		}
		got = append(got, fmt.Sprintf("%d calls cost %d, %q %d", u.Calls, u.Cost/100*100, u.Costly.Op, u.Costly.Cost)) // accounting reads a few rows
	})
	return func(step string, want ...string) {
		l.T.Helper()
		if !slices.Equal(got, want) {
			l.T.Errorf("%s: the uses are %q, want %q", step, got, want)
		}
		got = nil
	}
}

func TestEachRequestAndReadIsReportedOnce(t *testing.T) {
	l := serve(exectest.New(t, &toll{}))
	l.Ask(l.Request(1, 1, "1"))
	expect := l.expectUses()
	q := l.Request(1, 2, "1000", "500")
	next := &pbft.Ordered{Seq: message.Seq(l.State.Seq + 1), Time: l.Wall, Requests: []*message.Request{q}}
	if len(l.Tentative(next)) != 1 {
		t.Fatal("no tentative reply")
	}
	expect("tentative")
	l.Batch(q, q, l.Request(2, 1, "20000", "30000", "100"))
	expect("committed", `2 calls cost 1500, "" 0`, `3 calls cost 50100, "30000" 30000`)
	l.Batch(q)
	expect("repeated")
	l.BeginRound()
	l.readAs(l.Client.Public(), "20000")
	expect("read", `1 calls cost 20000, "20000" 20000`)
	l.readAs(l.Client.Public(), "300000")
	expect("read beyond the budget", `0 calls cost 300000, "" 0`)
	l.BeginRound()
	l.readAs([32]byte{9}, "100")
	expect("read of a stranger")
}

func TestScanThatIsRepeatedAsALongReadIsOneCall(t *testing.T) {
	l := serve(exectest.New(t, &pacer{}))
	l.Ask(l.Request(1, 1, "1"))
	for i := range 1000 {
		l.State.Rows.Write(engine.Set, strconv.AppendInt(exec.MachinePrefix([]byte("space")), int64(i), 10), nil)
	}
	expect := l.expectUses()
	read := func(long bool) {
		l.BeginRound()
		r := l.BeginIndexed(pbft.Reading{Client: l.Client.Public(), Read: &message.Read{Keyspace: []byte("space"), Ops: [][]byte{{3}}}}, message.ReadPoint{Long: long}, 0)
		r.Run()
		r.Finish()
	}
	read(false)
	expect("refused", `0 calls cost 2000, "" 0`)
	read(true)
	expect("long", fmt.Sprintf(`1 calls cost 3000, "\x03" %d`, 3*(1000+exec.SeekCost)))
}

func TestExtraWorkIsCharged(t *testing.T) {
	for op, want := range map[string]int{"200000": 200_000, "long": 1 << 20 / 64} {
		l, charged := serve(exectest.New(t, &toll{})), map[auth.PublicKey]int{}
		l.OnWork(func(client auth.PublicKey, units int) { charged[client] += units })
		expect := func(path string) {
			if got := charged[l.Client.Public()]; got < want-2*attribution.OperationCost || got > want {
				t.Errorf("the %s operation %q was charged %d units, want about %d", path, op, got, want)
			}
			clear(charged)
		}
		l.Ask(l.Request(0, 1, op))
		expect("ordered")
		l.BeginRound()
		l.readAs(l.Client.Public(), op)
		expect("unordered")
	}
}

func TestPlainOperationsAreNoExtraWork(t *testing.T) {
	l := serve(exectest.New(t, kv.Machine{}))
	l.OnWork(func(_ auth.PublicKey, units int) { t.Errorf("%d units were charged", units) })
	put := func(size int) string { return string(kv.Put{Key: []byte("k"), Value: make([]byte, size)}.Encode()) }
	l.Ask(l.Request(0, 1, put(1<<20)))
	l.Ask(l.Request(0, 2, slices.Repeat([]string{put(1000)}, message.MaxOperations)...))
	l.BeginRound()
	l.readAs(l.Client.Public(), string(kv.Range{Interval: kv.Key([]byte("k"))}.Encode()))
	if ordered, reads := l.Operations(); ordered != 1+message.MaxOperations || reads != 1 {
		t.Errorf("%d puts and %d gets ran", ordered, reads)
	}
}
