package exec

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// sized answers with a KiB for each byte of the operation, and counts its executions.
type sized struct{ runs *int }

func (m sized) Execute(_ machine.Rows, call machine.Call) []byte {
	*m.runs++
	return make([]byte, len(call.Op)<<10)
}

// budgeted is a group with room for 64 records.
type budgeted struct {
	*solo
	runs    int
	opened  uint64
	reached map[control.Limit]int
}

const budgetedRecords = 64

func newBudgeted(t *testing.T) *budgeted {
	b := &budgeted{reached: map[control.Limit]int{}}
	b.solo = newSolo(t, sized{&b.runs})
	b.Sessions.Bytes = 2 * budgetedRecords * recordBytes
	b.onReport = func(r *Report) {
		for _, l := range r.Limits {
			b.reached[l.Limit]++
		}
	}
	return b
}

// first returns the first request of a session that is dated some milliseconds ahead.
func (b *budgeted) first(ahead int64, op string) *message.Request {
	b.wall, b.opened = b.wall+1, b.opened+1
	id := sessionAt(b.wall+ahead, 0)
	binary.BigEndian.PutUint64(id[8:], b.opened)
	return b.sign(message.Request{Session: id, Number: 1}, op)
}

func (b *budgeted) next(q *message.Request) *message.Request {
	return b.sign(message.Request{Session: q.Session, Number: q.Number + 1, Acked: q.Number}, "x")
}

func (b *budgeted) expect(q *message.Request, want message.ReplyStatus) *message.Request {
	b.t.Helper()
	if p := b.ask(q); p.Status != want {
		b.t.Fatalf("request %d of session %x: %v, want %v", q.Number, q.Session[8:], p.Status, want)
	}
	return q
}

func (b *budgeted) open(count int, op string) (all []*message.Request) {
	b.t.Helper()
	for range count {
		all = append(all, b.expect(b.first(0, op), message.Done))
	}
	return all
}

func TestNewSessionWaitsWhileAllAreInUse(t *testing.T) {
	b := newBudgeted(t)
	all := b.open(budgetedRecords, "x")
	late := b.expect(b.first(0, "x"), message.Refused)
	if a, full := b.Judge(late, b.wall); a != pbft.NotNow || !full || b.reached[control.LimitSessions] != 1 {
		t.Errorf("a newcomer is ordered again at once, or was not counted: %v", b.reached)
	}
	if a, _ := b.Judge(late, b.wall+fullMillis); a != pbft.Admissible {
		t.Error("a newcomer cannot try again")
	}
	b.wall += idleMillis / 2
	for i, q := range all[:budgetedRecords-1] {
		all[i] = b.expect(b.next(q), message.Done)
	}
	b.wall += idleMillis/2 + 1
	b.expect(late, message.Done)
	b.expect(all[budgetedRecords-1], message.Expired) // the only idle one, which must not execute again [I3]
	for _, q := range all[:budgetedRecords-1] {
		b.expect(b.next(q), message.Done)
	}
}

func TestSessionsUnusedForLongestGoFirst(t *testing.T) {
	b := newBudgeted(t)
	all := b.open(budgetedRecords, "x")
	used := b.expect(b.next(all[0]), message.Done)
	b.wall += 2 * idleMillis
	b.open(1, "x")
	if c := clientOf(b.read(used), used); c.sessions != budgetedRecords-budgetedRecords/batchShare+1 {
		t.Errorf("%d records are left after one batch", c.sessions)
	}
	b.expect(all[1], message.Expired)
	b.expect(b.next(used), message.Done)
	b.expect(b.next(all[budgetedRecords-1]), message.Done)
}

func TestLongResultsEvictOnlyResults(t *testing.T) {
	b := newBudgeted(t)
	all := b.open(40, string(bytes.Repeat([]byte{'x'}, 64)))
	var c clientRecord
	if c.byLastUse(b.read(all[0]), all[0]); uint64(len(all)+int(c.results))*recordBytes > b.Sessions.Bytes || b.reached[control.LimitSessionResults] == 0 {
		t.Errorf("results take %d units, after %v", c.results, b.reached)
	}
	oldest, _ := b.Answer(all[0])
	newest, _ := b.Answer(all[len(all)-2])
	if b.batch(all...); oldest.Status != message.TooOld || newest.Status != message.Done || b.runs != len(all) {
		t.Errorf("I3: the answers are %v and %v, after %d executions", oldest.Status, newest.Status, b.runs)
	}
	for _, q := range all {
		b.expect(b.next(q), message.Done)
	}
	if c := clientOf(b.read(all[0]), all[0]); c.results != 0 {
		t.Errorf("acknowledged results still count for %d units", c.results)
	}
}

func TestFastClocksTakeHalfOfTheRecords(t *testing.T) {
	b := newBudgeted(t)
	for range budgetedRecords / 2 {
		b.expect(b.first(30*idleMillis, "x"), message.Done)
	}
	b.expect(b.first(30*idleMillis, "x"), message.Refused)
	for range 3 { // the floor must not rise to the sessions of the fast clock
		b.open(budgetedRecords/2, "x")
		b.wall += 2 * idleMillis
	}
	b.expect(b.first(30*idleMillis, "x"), message.Refused) // none of them was evicted
}

func TestSessionsAreEvictedWhileAgreedTimeStandsStill(t *testing.T) {
	b := newBudgeted(t)
	const jump = 24 * 60 * idleMillis
	b.open(1, "x")
	b.wall += jump
	b.open(budgetedRecords-1, "x")
	b.wall -= jump
	b.open(2*budgetedRecords, "x")
}

func TestSweptResultsLeaveTheBudget(t *testing.T) {
	b := newBudgeted(t)
	q := b.open(3, string(bytes.Repeat([]byte{'x'}, 64)))[0]
	b.rest(b.Sessions.Expiry * 3 / 2)
	if c := clientOf(b.read(q), q); c.sessions != 0 || c.results != 0 {
		t.Errorf("%d sessions and %d units of results still count", c.sessions, c.results)
	}
}

func TestBudgetLeavesTheRowsOfVersion5Alone(t *testing.T) {
	l := newSoloAt(t, sized{new(int)}, protocol.V5)
	l.Sessions.Bytes = 2 * recordBytes
	for session := range byte(3) {
		q := l.request(session, 1, string(bytes.Repeat([]byte{'x'}, 64)))
		l.requireStatus(q, message.Done)
		if row, _ := l.read(q).Get(clientKey(q)); len(row) != 16 {
			t.Fatalf("the key's row is %x, and should have only the floor and a count", row)
		}
	}
}

// Version 5 has evicted some sessions, and has not counted the results of the others.
func TestSessionsExecuteNothingTwiceAcrossTheUpgrade(t *testing.T) {
	b := newBudgeted(t)
	b.Founded, b.Founding.Policy.Protocol, b.Sessions.Records = protocol.V5, protocol.V5, 32
	long := string(bytes.Repeat([]byte{'x'}, 64))
	all := b.open(40, long)
	b.state.protocol = protocol.V6
	for range 3 {
		all = append(all, b.open(budgetedRecords/2, long)...)
		b.state.Replace(b.state.Record) // as after a restart
		b.wall += 2 * idleMillis
	}
	if b.batch(all...); b.runs != len(all) {
		t.Errorf("I3: %d requests have executed %d times", len(all), b.runs)
	}
	stored := clientOf(b.read(all[0]), all[0])
	var counted clientRecord
	if records := len(counted.byLastUse(b.read(all[0]), all[0])); records != stored.sessions || counted.results != stored.results || records <= b.Sessions.Records {
		t.Errorf("the key's row has %+v, but there are %d records and %d units of results", stored, records, counted.results)
	}
}

func TestSessionsDatedAheadTakeAtMostHalfOfTheRecords(t *testing.T) {
	b := newBudgeted(t)
	b.Sessions.Records = 4 // the lower limit of older protocols applies only once half of the budget is in use
	for range budgetedRecords / 2 {
		b.expect(b.first(10*futureBound, "x"), message.Done)
	}
	if a, _ := b.Judge(b.first(10*futureBound, "x"), b.wall); a != pbft.NotNow {
		t.Error("one more session of a fast clock is admitted")
	}
	b.open(1, "x")
}
