package exec

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

func TestSessionRecordsAreBounded(t *testing.T) {
	l := newSoloAt(t, counter{}, protocol.V5)
	l.Sessions.Records = 3
	for i := byte(1); i <= 3; i++ {
		if p := l.ask(l.request(i, 1, "x")); p.Status != message.Done {
			t.Fatalf("session %d: %v", i, p.Status)
		}
	}
	l.wall++ // sessions 1 to 3 were opened a millisecond earlier
	first := l.old(1, 2)
	l.batch(first) // session 1 is used again, so session 2 is the oldest
	if p := l.ask(l.request(4, 1, "x")); p.Status != message.Done {
		t.Fatalf("a session too many: %v", p.Status)
	}
	if p := l.ask(l.old(1, 3)); p.Status != message.Done {
		t.Fatalf("a session in use was dropped: %v", p.Status)
	}
	if p := l.ask(l.old(2, 1)); p.Status != message.Expired { // not executed again [I3]
		t.Fatalf("a request of the dropped session: %v", p.Status)
	}
	l.wall += l.Sessions.Expiry + 2
	if p := l.ask(l.request(5, 1, "y")); p.Status != message.Done {
		t.Fatalf("a session after the others expired: %v", p.Status)
	}
	rows := 0
	l.state.Rows.Scan([]byte{spacePartition}, []byte{spacePartition + 1}, false, func(key []byte, _ int, _ func() []byte) bool {
		if len(key) > 34 && key[33] == partSessions && !bytes.Equal(key[34:], usageKey) && !bytes.HasPrefix(key[1:], internalHashes[1][:]) {
			rows++
		}
		return true
	})
	if rows != 3 { // a session, a result, the floor
		t.Fatalf("%d session rows are kept of one live session", rows)
	}
}

// scanned counts scans.
type scanned struct {
	machine.Rows
	scans int
}

func (s *scanned) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	s.scans++
	s.Rows.Scan(lo, hi, yield)
}

// A client that opens a session for each request makes few of them look at its
// other sessions, and loses none that it has just used.
func TestManySessionsCostLittle(t *testing.T) {
	l := newSolo(t, counter{})
	l.Sessions.Records = 64
	space := &scanned{Rows: (&tracked{store: newEngine(t)}).scope([]byte("space"), partSessions)}
	ask := func(i int) *message.Request {
		q := message.Request{Keyspace: []byte("space"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall+int64(i)))
		binary.BigEndian.PutUint64(q.Session[8:], uint64(i))
		return message.NewRequest(l.epoch.Config, l.client, q, nil)
	}
	looked, kept := 0, 0
	for i := range 1000 {
		q := ask(i)
		before := space.scans
		s := l.openSession(space, q, l.wall+int64(i)-5)
		if s.verdict != verdictRun {
			t.Fatalf("session %d: verdict %d", i, s.verdict)
		}
		s.save(space, q, &message.Reply{Status: message.Done}, l.wall+int64(i)-5, l.wall+int64(i)-5)
		if space.scans > before {
			looked++
		}
		if c := clientOf(space, q); c.sessions > l.Sessions.Records {
			t.Fatalf("%d sessions are kept", c.sessions)
		}
	}
	for i := 999; !l.openSession(space, ask(i), l.wall).fresh; i-- {
		kept++
	}
	if looked > 1000/sweepEvery+1 || kept < l.Sessions.Records/2 {
		t.Fatalf("%d of 1000 requests looked at other sessions; %d are kept", looked, kept)
	}
}

// old is a request of a session that was opened a millisecond ago.
func (l *solo) old(session byte, number uint64) *message.Request {
	return l.sign(message.Request{Session: sessionAt(l.wall-1, session), Number: number}, "x")
}

// counting is rows that give up on whoever reads without end.
type counting struct {
	machine.Rows
	gets int
}

func (c *counting) Get(key []byte) ([]byte, bool) {
	if c.gets++; c.gets > 1000 {
		panic("I9: one request with acked 2^60 holds every replica for ever, and again at every replay")
	}
	return c.Rows.Get(key)
}

// TestAckedIsNoLoop: acked may lie far above what was ever used.
func TestAckedIsNoLoop(t *testing.T) {
	l := newSolo(t, counter{})
	l.done(l.request(1, 1, "a"), "a")
	rows, q := &counting{Rows: storage.NewMemRows()}, &message.Request{Keyspace: []byte("space"), Number: 1<<60 + 1, Acked: 1 << 60}
	(&session{limits: &l.Sessions, top: 1}).save(rows, message.NewRequest(l.epoch.Config, l.client, *q, nil), &message.Reply{}, l.wall, l.wall)
	l.done(l.sign(message.Request{Session: sessionAt(l.wall, 1), Number: 1<<60 + 1, Acked: 1 << 60}, "b"), "ab")
}

// Before protocol 6, the records that a new session displaces are part of a released state root.
func TestRecordGoesOnlyAfterBothOfItsExpiries(t *testing.T) {
	const used, records = 1_000_000_000, 4
	l := newSoloAt(t, counter{}, protocol.V5)
	l.Sessions.Records = records
	expiry := l.Sessions.Expiry
	for name, x := range map[string]struct {
		opened, now int64
		want        int // records afterwards
	}{
		"at the expiry of its opening":    {used + 5, used + 5 + expiry, records},
		"after the expiry of its opening": {used + 5, used + 6 + expiry, 1},
		"at the expiry of its use":        {used - 5, used + expiry, records},
		"after the expiry of its use":     {used - 5, used + 1 + expiry, 1},
	} {
		rows := (&tracked{store: newEngine(t), version: protocol.V5}).scope([]byte("space"), partSessions)
		open := func(id message.SessionID, now int64) int {
			q := l.sign(message.Request{Session: id, Number: 1})
			(&session{limits: &l.Sessions, fresh: true}).save(rows, q, &message.Reply{}, now, now)
			return clientOf(rows, q).sessions
		}
		for i := range byte(records) {
			open(sessionAt(x.opened, i), used)
		}
		if got := open(sessionAt(x.now, 0), x.now); got != x.want {
			t.Errorf("%s: %d records are left, want %d", name, got, x.want)
		}
	}
}
