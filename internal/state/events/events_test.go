package events

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/eventrow"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/machine"
)

// board is a keyspace of a bulletin.Machine.
type board struct {
	*testing.T
	machine.Rows
	call    machine.Call
	scanned int
}

func newBoard(t *testing.T) *board {
	return &board{T: t, Rows: storage.NewMemRows(), call: machine.Call{Protocol: protocol.Newest, MachineVersion: 1}}
}

func (b *board) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	b.Rows.Scan(lo, hi, func(key, value []byte) bool { b.scanned++; return yield(key, value) })
}

func (b *board) with(op []byte) machine.Call {
	call := b.call
	call.Op = op
	return call
}

func (b *board) post(topic string, count uint8, bytes int) {
	bulletin.Machine{}.Execute(b, b.with(bulletin.Op{Verb: bulletin.Post, Topic: topic, N: count, Value: make([]byte, bytes)}.Encode()))
}

func (b *board) ask(from, to uint64) Answer {
	b.Helper()
	result, _, _ := Read(bulletin.Machine{}, b, b.with(Query{From: from, To: to, Topics: []string{"a"}}.Encode()))
	a, ok := DecodeAnswer(result)
	if !ok {
		b.Fatalf("the answer %q does not decode", result)
	}
	return a
}

// expect requires the positions of the events from one on, and that a subscription can open there unless it crosses a gap.
func (b *board) expect(from uint64, want ...uint64) {
	b.Helper()
	a, got := b.ask(from, MaxPosition), []uint64(nil)
	for _, e := range a.Events {
		got = append(got, e.Position)
	}
	if a.Status != OK || !slices.Equal(got, want) || a.Through != bulletin.Log.Version(b) {
		b.Errorf("from %d: got %v through %d with status %d, want %v", from, got, a.Through, a.Status, want)
	}
}

func (b *board) expectLost(from, next uint64) {
	b.Helper()
	if a := b.ask(from, MaxPosition); a.Status != Lost || a.Through+1 != next {
		b.Errorf("from %d: got %+v, want a loss up to %d", from, a, next)
	}
	if from <= bulletin.Log.Version(b) && b.subscribes(from) {
		b.Errorf("a subscription opens at %d", from)
	}
	if a := b.ask(next, MaxPosition); a.Status != OK {
		b.Errorf("a follower cannot go on at %d: %+v", next, a)
	}
}

type noSubscribers struct{ changes.Observer }

func (noSubscribers) Selects(int64, []byte) (selected, previous bool) { return false, false }

func (b *board) subscribes(from uint64) bool {
	return SourceOf(bulletin.Machine{}).History(b, b.call, int64(from), false, noSubscribers{})
}

func TestAPageIsBoundedHoweverRareItsTopic(t *testing.T) {
	for name, size := range map[string]int{"small events": 0, "large events": 60 << 10} {
		b := newBoard(t)
		for written := 0; written < 3*pageBytes && bulletin.Log.Version(b) < 5*pageEvents; written += 16 * size {
			b.post("other", 16, size)
		}
		b.post("a", 1, size)
		last, pages := bulletin.Log.Version(b), 0
		var found []machine.Event
		for from := uint64(1); from <= last; pages++ {
			b.scanned = 0
			a := b.ask(from, last)
			if b.scanned > pageEvents || (b.scanned-1)*size > pageBytes {
				t.Fatalf("%s: a page has passed %d events", name, b.scanned)
			}
			from, found = a.Through+1, append(found, a.Events...)
		}
		if len(found) != 1 || found[0].Position != last || pages < 3 {
			t.Errorf("%s: %d pages have %d events", name, pages, len(found))
		}
		if tooFar := size == 0; b.subscribes(1) == tooFar {
			t.Errorf("%s: a subscription from the start opens: %t", name, tooFar)
		}
	}
}

func TestAPageDoesNotDependOnLaterWrites(t *testing.T) {
	b := newBoard(t)
	b.post("a", 3, 1)
	page, check := b.ask(2, 3), b.ask(4, 0)
	if b.post("a", 3, 1); !reflect.DeepEqual(page, b.ask(2, 3)) || !reflect.DeepEqual(check, b.ask(4, 0)) || len(page.Events) != 2 {
		t.Errorf("the answers %+v and %+v have changed", page, check)
	}
}

func TestARecoveryKeepsTheEventsBeforeItsGap(t *testing.T) {
	b := newBoard(t)
	b.post("a", 2, 0)
	bulletin.Log.Bump(b, machine.Bump{To: 100})
	b.post("a", 1, 0)
	b.expect(2, 2, 101)
	b.expect(3, 101)
	b.expectLost(4, 101)
	b.expectLost(100, 101)
	b.expectLost(103, 102)
	if a := b.ask(1, 50); a.Through != 100 || b.subscribes(3) || !b.subscribes(101) {
		t.Errorf("a page into the gap ends at %d, or a subscription crosses it", a.Through)
	}
	for range eventrow.MaxGaps {
		bulletin.Log.Bump(b, machine.Bump{By: 10})
	}
	b.expectLost(1, 101)
	b.expectLost(103, 112)
	bulletin.Log.Bump(b, machine.Bump{To: 1000, Compact: true})
	b.expectLost(101, 1001)
	if bulletin.Log.Compact(b, func(machine.Event) bool { return false }) || b.hasEvents() {
		t.Error("Compact leaves events that a recovery has compacted")
	}
}

func (b *board) hasEvents() bool {
	_, ok := bulletin.Log.Oldest(b)
	return ok
}

func TestALostKeyspaceContinuesAboveTheFloor(t *testing.T) {
	b := newBoard(t)
	b.call.Floor = 100
	b.expectLost(8, 1)
	b.post("a", 1, 0)
	b.expect(1, 101)
	b.expectLost(8, 101)
}

func TestADeletionAndARestoreEndEveryFollower(t *testing.T) {
	backup, b := newBoard(t), newBoard(t)
	backup.post("a", 9, 0)
	b.post("a", 3, 0)
	key, tombstone := bulletin.Log.Tombstone(b)
	b.Rows = storage.NewMemRows()
	b.Set(key, tombstone)
	b.expectLost(1, 6)
	b.expectLost(4, 6)
	backup.Rows.Scan(nil, nil, func(key, value []byte) bool { bulletin.Log.RestoreRow(b, key, value); return true })
	if _, after := bulletin.Log.Tombstone(b); eventrow.DecodeHead(after).Version != 7 {
		t.Error("RestoreRow has changed the tombstone")
	}
	bulletin.Log.FinishRestore(b, b.call)
	next := machine.BumpTarget(0) + 1
	b.expectLost(6, next)
	b.expectLost(10, next)
	b.post("a", 1, 0)
	if a := b.ask(next, next); len(a.Events) != 1 || bulletin.Number(a.Events[0].Value) != 10 {
		t.Errorf("after the restore, a follower gets %+v", a)
	}
}

func TestCompactionIsBoundedAndRarelyWakesSubscribers(t *testing.T) {
	b, wakes := newBoard(t), 0
	b.post("a", 200, 0)
	b.post("a", 200, 0)
	if !bulletin.Log.Compact(b, func(e machine.Event) bool { return e.Position <= 300 }) {
		t.Error("one call has compacted 300 events")
	}
	b.expectLost(256, 257)
	marked := eventrow.Log(bulletin.Log.Prefix).Head(b).Marked
	for range 1000 {
		b.post("a", 1, 0)
		version := bulletin.Log.Version(b)
		bulletin.Log.Compact(b, func(e machine.Event) bool { return e.Position+100 <= version })
		head := eventrow.Log(bulletin.Log.Prefix).Head(b)
		if head.Marked != marked {
			wakes, marked = wakes+1, head.Marked
		}
		if head.First > marked+1 {
			t.Fatalf("a quiet follower is left behind: %+v", head)
		}
	}
	if oldest, _ := bulletin.Log.Oldest(b); oldest.Position != 1301 || wakes != 10 {
		t.Errorf("the oldest event is at %d, and subscribers were woken %d times", oldest.Position, wakes)
	}
}

func TestAppendRefusesWhatNoFollowerCouldGet(t *testing.T) {
	b := newBoard(t)
	for _, e := range []machine.Event{{}, {Topic: string(make([]byte, machine.MaxTopicBytes+1))}, {Topic: "a", Value: make([]byte, machine.MaxEventBytes+1)}} {
		if _, err := bulletin.Log.Append(b, b.call, e.Topic, e.Value); err == nil || bulletin.Log.Version(b) != 0 {
			t.Errorf("a topic of %d bytes with a value of %d is appended", len(e.Topic), len(e.Value))
		}
	}
	if _, err := bulletin.Log.Append(b, b.call, "a", make([]byte, machine.MaxEventBytes)); err != nil {
		t.Fatal(err)
	}
	b.expect(1, 1)
}

// latePublisher has its events from its second version on.
type latePublisher struct{ bulletin.Machine }

func (latePublisher) EventLog() machine.EventLog { return machine.EventLog{Prefix: 'e', Since: 2} }

func TestOnlyAPublisherInForceLosesOperations(t *testing.T) {
	op := Query{From: 1, Topics: []string{"a"}}.Encode()
	for name, c := range map[string]struct {
		m                 machine.Reader
		protocol, version int
		want              bool
	}{
		"a publisher":                  {bulletin.Machine{}, protocol.Newest, 1, true},
		"another reader":               {struct{ machine.Reader }{bulletin.Machine{}}, protocol.Newest, 1, false},
		"an earlier protocol":          {bulletin.Machine{}, protocol.V5, 1, false},
		"a version before its events":  {latePublisher{}, protocol.Newest, 1, false},
		"the first version with those": {latePublisher{}, protocol.Newest, 2, true},
	} {
		call := machine.Call{Op: op, Protocol: c.protocol, MachineVersion: c.version}
		result, _, _ := Read(c.m, storage.NewMemRows(), call)
		granted := false
		if source := SourceOf(c.m); source != nil {
			_, _, granted = source.Authorize(storage.NewMemRows(), call, nil, false)
		}
		if _, answered := DecodeAnswer(result); answered != c.want || granted != c.want {
			t.Errorf("%s: answered %t, granted %t", name, answered, granted)
		}
	}
}

// curious looks at rows in every way before it lets anybody follow.
type curious struct{ bulletin.Machine }

func (curious) MayFollow(rows machine.Rows, _ machine.Call, _ string) bool {
	rows.Set([]byte("written"), nil)
	rows.Get([]byte("g"))
	rows.First([]byte("f"), 1)
	rows.ScanBack([]byte("m"), []byte("n"), func(_, _ []byte) bool { return true })
	rows.Scan([]byte("x"), nil, func(_, _ []byte) bool { return true })
	return true
}

func TestAGrantNamesTheRowsThatItDependsOn(t *testing.T) {
	b, q := newBoard(t), Query{From: 1, Topics: []string{"a"}}
	g, _, ok := SourceOf(curious{}).Authorize(b, b.with(q.Encode()), []changes.Span{{}}, false)
	if _, wrote := b.Get([]byte("written")); !ok || wrote || !reflect.DeepEqual(g.Spans, q.Spans()) {
		t.Fatalf("granted %t, with %q; wrote %t", ok, g.Spans, wrote)
	}
	for key, want := range map[string]bool{"g": true, "f1": true, "mm": true, "z": true, "gg": false, "e": false, "n": false} {
		if changes.Contain(g.Consulted, []byte(key)) != want {
			t.Errorf("the grant depends on row %q: %t", key, !want)
		}
	}
	for i := range maxConsultedCost {
		b.Set([]byte{'x', byte(i >> 8), byte(i)}, nil)
	}
	if _, _, ok := SourceOf(curious{}).Authorize(b, b.with(q.Encode()), q.Spans(), false); ok {
		t.Error("a subscription opens although its rule was cut short")
	}
}

func FuzzOperation(f *testing.F) {
	f.Add(Query{From: 1, To: 9, Topics: []string{"a", "b"}}.Encode())
	f.Add(Query{Topics: []string{"b", "a"}}.Encode())
	f.Add(VersionedRead(bulletin.Op{Verb: bulletin.Count, Topic: "a"}.Encode()))
	f.Add([]byte(prefix))
	f.Fuzz(func(t *testing.T, op []byte) {
		allocs.Decoder(t, allocs.Default, op, func(op []byte) { DecodeQuery(op) })
		b := newBoard(t)
		b.post("a", 3, 1)
		if q, ok := DecodeQuery(op); ok && (!bytes.Equal(q.Encode(), op) || !changes.IsMerged(q.Spans())) {
			t.Fatalf("%+v has two encodings, or bad ranges", q)
		}
		result, _, _ := Read(bulletin.Machine{}, b, b.with(op))
		if _, ok := DecodeAnswer(result); ok != bytes.HasPrefix(op, []byte(prefix)) || bulletin.Log.Version(b) != 3 {
			t.Fatalf("got %q, and version %d", result, bulletin.Log.Version(b))
		}
	})
}

func FuzzDecodeAnswer(f *testing.F) {
	f.Add(Answer{Through: 7, Events: []machine.Event{{Position: 3, Time: 1, Topic: "a", Value: []byte("v")}}}.Encode())
	f.Add(Answer{Status: Refused, Result: []byte("a")}.Encode())
	f.Fuzz(func(t *testing.T, result []byte) {
		allocs.Decoder(t, allocs.Default, result, func(result []byte) { DecodeAnswer(result) })
		if a, ok := DecodeAnswer(result); ok && !bytes.Equal(a.Encode(), result) {
			t.Fatalf("%+v has two encodings", a)
		}
	})
}
