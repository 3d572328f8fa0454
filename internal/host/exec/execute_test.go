package exec

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// A request that a batch names twice, and the next one again, executes once [I3].
func TestRepeatedInABatch(t *testing.T) {
	l := newSolo(t, counter{})
	a, b := l.request(1, 1, "a"), l.request(1, 2, "b")
	l.batch(a, a, b, a)
	l.batch(b, a)
	results, err := message.DecodeResults(l.ask(l.request(1, 3, "c")).Result, 1)
	if err != nil || string(results[0]) != "abc" {
		t.Fatalf("I3: %q", results)
	}
}

// scanner is a machine whose operations pass a thousand rows a thousand times.
type scanner struct{}

func (scanner) Execute(rows machine.Rows, _ machine.Call) []byte {
	for i := range uint16(1000) {
		rows.Set(binary.BigEndian.AppendUint16(nil, i), nil)
	}
	for range 1000 {
		rows.Scan(nil, nil, func(_, _ []byte) bool { return true })
	}
	return []byte("done")
}

// What a batch may cost is bounded, however many requests it holds, and what
// comes too late in it may come again.
func TestCostOfABatchIsBounded(t *testing.T) {
	l := newSolo(t, scanner{})
	var all []*message.Request
	for session := range byte(6) {
		all = append(all, l.request(session, 1, "x"))
	}
	done := 0
	for _, p := range l.batch(all...) {
		if p.Status == message.Done {
			done++
		} else if p.Status != message.Refused {
			t.Errorf("a request too many: %v", p.Status)
		}
	}
	if done != 3 { // the third one goes beyond the bound
		t.Fatalf("I7: %d requests of a million rows each in one batch", done)
	}
	if replies := l.batch(all[5]); len(replies) != 1 || replies[0].Status != message.Done {
		t.Fatalf("what was refused cannot come again: %v", replies)
	}
}

// greedy is a machine whose operations get one large row, or write many.
type greedy struct{ gets, writes *int }

func (g greedy) Execute(rows machine.Rows, call machine.Call) []byte {
	if string(call.Op) == "get" {
		*g.gets++
		rows.Get([]byte("large"))
		return nil
	}
	for i := range 1 << 16 {
		*g.writes++
		rows.Delete([]byte{byte(i)})
	}
	return nil
}

// Operations of a few bytes that each get a megabyte, or delete a whole keyspace,
// cost a batch no more than long scans do [I7].
func TestLargeRowsCountInABatch(t *testing.T) {
	var g greedy
	g.gets, g.writes = new(int), new(int)
	l := newSolo(t, g)
	prefix := MachinePrefix([]byte("space"))
	l.state.Rows.Write(engine.Set, append(prefix, "large"...), make([]byte, 1<<20))
	var gets, writes []*message.Request
	for session := range byte(4) {
		gets = append(gets, l.request(session, 1, slices.Repeat([]string{"get"}, message.MaxOperations)...))
		writes = append(writes, l.request(session, 2, slices.Repeat([]string{"delete"}, 4)...))
	}
	l.batch(gets...)
	l.batch(writes...)
	if *g.gets > 200 || *g.writes > 9<<16 {
		t.Fatalf("I7: in one batch %d rows of a megabyte were got, in one %d rows written", *g.gets, *g.writes)
	}
}

// Written sets the rate at which a state is served, so that a transfer keeps up with large values [I9].
func TestWrittenBytesIncludeValues(t *testing.T) {
	const size, overhead = 100_000, 4 << 10
	l := newSolo(t, kv.Machine{})
	for i, key := range []string{"new", "new", "other"} {
		l.ask(l.request(1, uint64(i+1), string(kv.Put{Key: []byte(key), Value: make([]byte, size)}.Encode())))
		if got := l.out.Written; got < size || got > size+overhead {
			t.Errorf("put %d of %d bytes counts as %d", i, size, got)
		}
	}
}
