package exec

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/kv"
)

// expectUses returns a function that compares the uses since its last call.
func (l *solo) expectUses() func(step string, want ...string) {
	var got []string
	l.OnUse(func(u attribution.Use) {
		if u.Client != l.client.Public() || string(u.Keyspace) != "space" {
			l.t.Errorf("a use names client %v and keyspace %q", u.Client, u.Keyspace)
		}
		got = append(got, fmt.Sprintf("%d calls cost %d, %q %d", u.Calls, u.Cost/100*100, u.Costly.Op, u.Costly.Cost)) // accounting reads a few rows
	})
	return func(step string, want ...string) {
		l.t.Helper()
		if !slices.Equal(got, want) {
			l.t.Errorf("%s: the uses are %q, want %q", step, got, want)
		}
		got = nil
	}
}

func TestEachRequestAndReadIsReportedOnce(t *testing.T) {
	l := newSolo(t, &toll{})
	l.ask(l.request(1, 1, "1"))
	expect := l.expectUses()
	q := l.request(1, 2, "1000", "500")
	if len(l.tentative(q)) != 1 {
		t.Fatal("no tentative reply")
	}
	expect("tentative")
	l.batch(q, q, l.request(2, 1, "20000", "30000", "100"))
	expect("committed", `2 calls cost 1500, "" 0`, `3 calls cost 50100, "30000" 30000`)
	l.batch(q)
	expect("repeated")
	l.BeginRound()
	l.readAs(l.client.Public(), "20000")
	expect("read", `1 calls cost 20000, "20000" 20000`)
	l.readAs(l.client.Public(), "300000")
	expect("read beyond the budget", `0 calls cost 300000, "" 0`)
	l.BeginRound()
	l.readAs([32]byte{9}, "100")
	expect("read of a stranger")
}

func TestScanThatIsRepeatedAsALongReadIsOneCall(t *testing.T) {
	l := newSolo(t, &pacer{})
	l.IndexReads(kv.Machine{}.ChangeSource())
	l.ask(l.request(1, 1, "1"))
	for i := range 1000 {
		l.state.Rows.Write(engine.Set, strconv.AppendInt(MachinePrefix([]byte("space")), int64(i), 10), nil)
	}
	expect := l.expectUses()
	read := func(long bool) {
		l.BeginRound()
		r := l.BeginIndexed(pbft.Reading{Client: l.client.Public(), Read: &message.Read{Keyspace: []byte("space"), Ops: [][]byte{{3}}}}, message.ReadPoint{Long: long}, 0)
		r.Run()
		r.Finish()
	}
	read(false)
	expect("refused", `0 calls cost 2000, "" 0`)
	read(true)
	expect("long", fmt.Sprintf(`1 calls cost 3000, "\x03" %d`, 3*(1000+seekCost)))
}
