package reads

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
)

// rereader reads all rows as often as the first byte of the operation says.
type rereader struct{ kv.Machine }

func (rereader) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	for range call.Op[0] {
		rows.Scan(nil, nil, func(_, _ []byte) bool { return true })
	}
	return nil, 0, true
}

// A long read keeps a view of the store, and with it all rows that are replaced meanwhile [I7].
func TestLongReadHasABoundedCost(t *testing.T) {
	const mebibytes = longReadCost * 64 >> 20
	x := serve(exectest.New(t, rereader{}))
	x.Expect(kv.CodeOK, left, kv.Put{Key: []byte("k"), Value: make([]byte, 1<<20)})
	for times, want := range map[byte]message.ReadKind{mebibytes / 2: message.ReadRows, 2 * mebibytes: message.ReadRefused} {
		read := &message.Read{Keyspace: left, Ops: [][]byte{{times}}}
		r := x.BeginIndexed(pbft.Reading{Client: x.Client.Public(), Read: read}, message.ReadPoint{Long: true}, 0)
		r.Run()
		r.Finish()
		if got := r.Answer.Items[0].Kind; got != want {
			t.Errorf("a read of %d MiB gets kind %d, want %d", times, got, want)
		}
	}
}

func TestDeletionOfAKeyspaceEndsItsHistory(t *testing.T) {
	x := serve(exectest.NewTable(t, 0, 0))
	x.FillBeyondADeletionStep(left)
	read := &message.Read{Keyspace: left, Ops: [][]byte{exectest.Get("k").Encode()}}
	x.BeginIndexed(pbft.Reading{Client: x.Client.Public(), Read: read}, message.ReadPoint{}, 0).Abandon()
	if x.IndexBytes() == 0 {
		t.Fatal("a read begins no history")
	}
	if x.Expect(kv.CodeOK, left, kv.Drop{}); x.IndexBytes() != 0 {
		t.Errorf("the history keeps %d bytes", x.IndexBytes())
	}
}

func TestIndexEndsWhenTheRowsJump(t *testing.T) {
	x := serve(exectest.New(t, kv.Machine{}))
	x.Expect(kv.CodeOK, left, exectest.Puts("k", "v"))
	read := &message.Read{Keyspace: left, Ops: [][]byte{exectest.Get("k").Encode()}}
	x.BeginIndexed(pbft.Reading{Client: x.Client.Public(), Read: read}, message.ReadPoint{}, 0).Abandon()
	if x.IndexBytes() == 0 {
		t.Fatal("a read begins no history")
	}
	if x.State.Replace(x.State.Record); x.IndexBytes() != 0 {
		t.Errorf("after a state transfer, the history keeps %d bytes", x.IndexBytes())
	}
}

func TestOnlyAServiceItselfIsReadInWorkers(t *testing.T) {
	s := service.New("test")
	type embedding struct {
		*service.Service
		_ []int // so that it is not comparable
	}
	inWorkers := func(m machine.Machine) bool { return New(exectest.New(t, m).Executor, nil, nil).IndexesReads() }
	if !inWorkers(s) {
		t.Error("a service is not read in workers")
	}
	if inWorkers(embedding{Service: s}) || inWorkers(&toll{}) {
		t.Error("a custom machine would be called concurrently")
	}
}
