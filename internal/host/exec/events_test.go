package exec

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/machine"
)

// reminder has a timer from before it used its log, as a machine has that becomes a Publisher in a later release.
type reminder struct{ bulletin.Machine }

func (reminder) Execute(rows machine.Rows, _ machine.Call) []byte {
	rows.Set([]byte("timer"), nil)
	return nil
}

func (reminder) Due(rows machine.Rows) int64 {
	if _, set := rows.Get([]byte("timer")); set {
		return 1
	}
	return 0
}

func (reminder) Expire(rows machine.Rows, _ int64) {
	rows.Delete([]byte("timer"))
	bulletin.Log.Advance(rows, machine.Call{})
}

func TestATimerThatBeginsTheLogSkipsTheVersionsOfALostHistory(t *testing.T) {
	l := newSolo(t, reminder{})
	l.done(l.request(1, 1, "set"), "")
	l.bump(reminder{}, machine.Bump{To: 1000}, protocol.Newest)
	l.Executor = New(l.Options, l.state, l.epoch) // as the nodes start after a recovery
	l.batch()
	if version := l.version([]byte("space")); version != 1001 {
		t.Errorf("the first write has version %d", version)
	}
}

// meddler tries to write whenever it is asked.
type meddler struct{ bulletin.Machine }

func (m meddler) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	rows.Set([]byte("written"), nil)
	return m.Machine.Read(rows, call)
}

func (meddler) MayFollow(rows machine.Rows, call machine.Call, _ string) bool {
	rows.Set([]byte("written"), nil)
	return call.Seq == 0 && call.Time == 0 && call.Op == nil
}

// The result and the cost of an ordered query decide state roots, so no later release may change them.
func TestOrderedReadsOfEventsAreFrozen(t *testing.T) {
	l := newSolo(t, meddler{})
	for n := range uint64(9) {
		l.ask(l.request(1, n+1, string(bulletin.Op{Verb: bulletin.Post, Topic: "a", N: 250}.Encode())))
	}
	const head = "\xffevents 1"
	number := func(n uint16) string { return "\x00\x00\x00\x00\x00\x00" + string([]byte{byte(n >> 8), byte(n)}) }
	topic := func(name string) string { return "\x00\x00\x00\x01" + name }
	for _, c := range []struct {
		op, want string
		cost     int
	}{
		{head + "\x01" + number(1) + number(2250) + "\x00\x02" + topic("b") + topic("c"), head + "\x00" + number(2048) + "\x00\x00\x00\x00\x00\x00", 2084},
		{head + "\x01" + number(7) + number(7) + "\x00\x01" + topic("a"),
			head + "\x00" + number(7) + "\x00\x00\x00\x00\x00\x01" + number(7) + "\x00\x00\x00\x00\x3b\x9a\xca\x00" + topic("a") + "\x00\x00\x00\x08" + number(7), 36},
		{head + "\x02" + string(bulletin.Op{Verb: bulletin.Count, Topic: "a"}.Encode()), head + "\x00" + number(2250) + "\x00\x00\x00\x08" + number(2250) + "\x00\x00", 3},
	} {
		slot := l.track()
		rows := slot.metered([]byte("space"))
		call := l.authority().newCall([]byte("space"), l.client.Public(), protocol.Newest)
		call.Op, call.Seq, call.Time = []byte(c.op), 10, l.wall
		before := slot.cost
		result, status := executeLimited(l.Machine, rows, call)
		if cost := slot.cost - before; status != message.Done || !bytes.Equal(result, []byte(c.want)) || cost != c.cost || slot.written() != 0 {
			t.Errorf("%q: got %q with status %v at a cost of %d, and %d bytes written", c.op, result, status, cost, slot.written())
		}
	}
}

// strict calls no unknown operation a read, as a service does.
type strict struct{ bulletin.Machine }

func (strict) Read(machine.Rows, machine.Call) ([]byte, uint64, bool) { return nil, 0, false }

func TestAQueryOfEventsNeedsNeitherRoomNorTheRightToWrite(t *testing.T) {
	l := newSolo(t, strict{})
	post := string(bulletin.Op{Verb: bulletin.Post, Topic: "a", N: 1}.Encode())
	query := string(events.Query{From: 1, Topics: []string{"a"}}.Encode())
	l.ask(l.request(1, 1, post))
	for reads, q := range map[bool]*message.Request{true: l.request(1, 2, query), false: l.request(1, 2, query, post)} {
		call := l.authority().newCall(q.Keyspace, q.Client, protocol.Newest)
		if allowed, grows := onlyReads(l.Machine, call, q), Above.NeedsRoom(l.Executor, q); allowed != reads || grows == reads {
			t.Errorf("%d operations: a read-only key may send them: %t; they need room: %t", q.Count, allowed, grows)
		}
	}
}
