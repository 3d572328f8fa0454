package exec

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// sessionRows counts the records and results in all keyspaces.
func (l *solo) sessionRows() (count int) {
	l.state.Rows.Scan([]byte{spacePartition}, []byte{spacePartition + 1}, false, func(key []byte, _ int, _ func() []byte) bool {
		if key[33] == partSessions && (key[34] == rowSession || key[34] == rowResult) {
			count++
		}
		return true
	})
	return count
}

// rest orders the slots that an idle group asks for, as if it restarted before each. It requires
// that the group then has no session and is silent [I10].
func (l *solo) rest(limitMillis int64) (slots int) {
	l.t.Helper()
	for end := l.wall + limitMillis; l.NextSlot() != 0; slots++ {
		l.wall = max(l.wall, l.NextSlot())
		if l.wall > end || slots > 50 {
			l.t.Fatalf("I10: after %d slots, another is due %d ms after the limit", slots, l.wall-end)
		}
		l.state.Replace(l.state.Record)
		l.batch()
	}
	if rows := l.sessionRows(); rows != 0 {
		l.t.Fatalf("%d rows of sessions remain", rows)
	}
	return slots
}

func (l *solo) requestIn(keyspace int, session message.SessionID) *message.Request {
	return message.NewRequest(l.epoch.Config, l.client, message.Request{Keyspace: fmt.Append(nil, keyspace), Session: session, Number: 1}, [][]byte{{'x'}})
}

func (l *solo) requireStatus(q *message.Request, want message.ReplyStatus) {
	l.t.Helper()
	if p := l.ask(q); p.Status != want {
		l.t.Fatalf("the request has the status %v, want %v", p.Status, want)
	}
}

func TestSweepTakesBoundedSteps(t *testing.T) {
	l := newSolo(t, counter{})
	for i := range 1000 {
		l.batch(l.requestIn(i/200, sessionAt(l.wall, byte(i))))
	}
	if slots := l.rest(l.Sessions.Expiry * 3 / 2); slots < 2 {
		t.Errorf("%d slot has deleted all sessions", slots)
	}
}

func TestSweepSparesSessionsInUse(t *testing.T) {
	l := newSolo(t, counter{})
	used, want := sessionAt(l.wall-1, 1), "a"
	l.done(l.request(2, 1, "a"), want)
	for number := range uint64(8) {
		want += "b"
		l.done(l.sign(message.Request{Session: used, Number: number + 1, Acked: number}, "b"), want)
		l.wall += l.Sessions.Expiry - 1
		l.batch()
	}
	if rows := l.sessionRows(); rows != 2 {
		t.Errorf("%d rows remain, want the record and the result of one session", rows)
	}
	l.rest(l.Sessions.Expiry)
}

// A sweep under clocks that are a year ahead deletes a session that is new once they are right again [I3].
func TestSweepAndClockJumps(t *testing.T) {
	const year = 365 * 24 * 3_600_000
	l := newSolo(t, counter{})
	first := l.request(1, 1, "a")
	l.done(first, "a")
	l.wall += year
	l.rest(0)
	l.wall -= year - 1000
	l.requireStatus(first, message.Expired)

	session, want := sessionAt(l.wall, 2), "a"
	var last *message.Request
	for number := range uint64(6) { // agreed time stands still
		last, want = l.sign(message.Request{Session: session, Number: number + 1}, "b"), want+"b"
		l.done(last, want)
		l.wall += l.Sessions.Expiry - 1
		l.batch()
	}
	l.rest(2 * l.Sessions.Expiry)
	l.requireStatus(last, message.Expired)
	l.done(l.request(3, 1, "c"), want+"c")
}

func TestSweepFindsSessionsOfEarlierVersions(t *testing.T) {
	l := newSolo(t, counter{})
	l.Founded, l.Founding.Policy.Protocol = protocol.V3, protocol.V3
	old := l.request(1, 1, "a")
	l.done(old, "a")
	l.wall += 3 * l.Sessions.Expiry
	l.batch()
	if l.NextSlot() != 0 || l.sessionRows() != 2 {
		t.Fatalf("under version 3, a slot is due at %d and %d rows remain", l.NextSlot(), l.sessionRows())
	}
	l.state.protocol = protocol.V4
	l.rest(3 * l.Sessions.Expiry)
	l.requireStatus(old, message.Expired)
}

func TestNewKeyspacesOfAKeyAreLimited(t *testing.T) {
	l := newSolo(t, counter{})
	other := auth.Signer(directorytest.Signer(3))
	second := l.Founding.Policy.Clients[0]
	second.Key, l.Sessions.Records = other.Public(), 1
	l.Founding.Policy.Put(second)
	stale := sessionAt(l.wall-2*l.Sessions.Expiry, 1) // its refusal leaves a floor
	for i := 0; i < newKeyspacesPerRecord; i += 2 {
		l.requireStatus(l.requestIn(i, sessionAt(l.wall, 1)), message.Done)
		l.requireStatus(l.requestIn(i+1, stale), message.Expired)
	}
	l.requireStatus(l.requestIn(-1, sessionAt(l.wall, 1)), message.Refused)
	l.requireStatus(l.requestIn(-1, stale), message.Refused)
	l.requireStatus(l.requestIn(0, sessionAt(l.wall, 2)), message.Done)
	l.client, other = other, l.client
	l.requireStatus(l.requestIn(-2, sessionAt(l.wall, 1)), message.Done)
	l.client, l.wall = other, l.wall+l.Sessions.Expiry+1
	l.requireStatus(l.requestIn(-1, sessionAt(l.wall, 1)), message.Done)
}

// Deleting it earlier would raise the key's floor to times at which its other sessions may still open.
func TestSweepWaitsForASessionOfAFastClock(t *testing.T) {
	l := newSolo(t, counter{})
	q := l.requestIn(0, sessionAt(l.wall+l.Sessions.Expiry, 1))
	l.requireStatus(q, message.Done)
	l.wall = l.NextSlot()
	l.batch()
	if p, ok := l.Answer(q); !ok || p.Status != message.Done {
		t.Errorf("the repeated request has the status %v", p.Status)
	}
	l.rest(l.Sessions.Expiry)
	l.wall = q.Session.Opened()
	l.requireStatus(q, message.Expired)
}

// The clocks go back between two steps of a pass. It goes on, and no request executes again [I3].
func TestSweepGoesOnAfterTheClocksGoBack(t *testing.T) {
	l := newSolo(t, counter{})
	var requests []*message.Request
	for i := range 600 {
		requests = append(requests, l.requestIn(i/200, sessionAt(l.wall-int64(i), 1)))
	}
	l.batch(requests...)
	began := l.wall
	l.wall += 100 * l.Sessions.Expiry
	l.batch()
	if rows := l.sessionRows(); rows == 0 || rows == 2*len(requests) {
		t.Fatalf("%d rows remain after the first step", rows)
	}
	replay := func() {
		t.Helper()
		l.wall = began
		l.batch(requests...)
		if l.operations != len(requests) {
			t.Fatalf("I3: %d requests have executed %d times", len(requests), l.operations)
		}
	}
	replay()
	l.rest(2 * l.Sessions.Expiry)
	replay()
}
