package host

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// batch executes requests as one batch, as a hostile primary orders them.
func (l *lone) batch(requests ...*message.Request) {
	l.replies = nil
	l.host.execute(&pbft.Ordered{Seq: message.Seq(l.host.state.Seq + 1), Time: l.wall, Requests: requests})
}

func (l *lone) ordered(session byte, number uint64, op string) *message.Request {
	q := message.Request{Keyspace: []byte("space"), Number: number}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
	q.Session[8] = session
	return message.NewRequest(l.cfg, l.client, q, [][]byte{[]byte(op)})
}

// Members choose how long their addresses are. After many changes of a large
// group, a word of an old epoch is answered by a frame all the same: it ends no
// replica.
func TestLongHistoryFitsAFrame(t *testing.T) {
	m := newMember(t)
	closing := &message.Closing{Next: make([]byte, 24<<10)} // 64 members, 21 of them hostile
	for epoch := range uint64(tellSize) {
		m.host.o.Store.Set(closingKey(m.cfg.Group, epoch+1), encodeClosing(closing))
	}
	later := *m.cfg
	later.Epoch = tellSize + 1
	first := *m.cfg
	m.cfg, *m.host.cfg = &first, later // the host shares its configuration with the replica
	old := (&message.Probe{}).Frame(m.cfg)
	m.host.Receive(Source{Replica: pbft.FromClient}, old)
	if m.told == 0 || m.told > message.MaxClosings {
		t.Fatalf("%d epochs were told", m.told)
	}
}

// Whoever has a hostile member leave evidence of megabytes, and asks for it again
// and again, gets all of it, and then no more for a while [I7].
func TestEvidenceIsNoLever(t *testing.T) {
	junk := make([]byte, 900<<10)
	m := newMember(t)
	var ids []wire.Digest
	for salt := range byte(2) {
		junk[0] = salt
		m.give(2, m.signed(message.KindViewChange, 2, bytes.Clone(junk)))
		ids = append(ids, m.recorded[salt].ID())
	}
	sent, worth := 0, 0
	for range 1000 {
		m.reports = nil
		if m.host.Receive(Source{Replica: pbft.FromClient}, (&message.Probe{Wanted: ids}).Frame(m.cfg)) {
			worth++
		}
		for _, e := range m.reports[0].Shown {
			sent += len(e.Encode())
		}
	}
	if sent > mostShown+4<<20 || worth > 20 || sent < 1<<20 {
		t.Fatalf("%d MiB were sent for questions of 150 bytes, %d of them worth it", sent>>20, worth)
	}
	m.host.Begin(showAgain+1, 1000)
	if m.probe(ids...).Shown == nil {
		t.Fatal("never shown again")
	}
}

// All clocks were a year ahead for a moment, as when somebody answers for their
// time servers. Agreed time never goes back; new sessions are opened all the same,
// and none that is forgotten is opened again [I9] [I3].
func TestClocksThatWereAhead(t *testing.T) {
	const year = 365 * 24 * 3_600_000
	l := newLone(t)
	l.limits.Records = 4
	l.open(false)
	before := l.request(1, 1, 0, "a")
	l.done(before, "a")
	l.wall += year
	l.done(l.request(2, 1, 0, "b"), "ab")
	l.wall -= year - 2*l.limits.Expiry
	l.done(l.request(3, 1, 0, "c"), "abc")
	for session := byte(4); session < 9; session++ {
		l.wall++
		if p := l.ask(l.request(session, 1, 0, "")); p.Status != message.Done {
			t.Fatalf("session %d: %v", session, p.Status)
		}
	}
	if p := l.ask(before); p.Status != message.Expired {
		t.Fatalf("I3: a request of a session that is long over: %v", p.Status)
	}
}

// Who may only read on a full disk, and delete, cannot fill what is left of it with
// answers that are kept, nor with sessions where there is nothing to delete.
func TestAnswersDoNotFillADisk(t *testing.T) {
	l := newLone(t)
	l.machine = reciter{}
	l.open(false)
	l.done(l.request(0, 1, 0, "put"), "")
	l.host.DiskFull(true)
	kept := 0
	for session := range byte(100) {
		if p := l.ask(l.request(session, 2, 0, "long")); p.Status == message.Done {
			kept += len(p.Result)
		} else if p.Status != message.NoSpace {
			t.Fatal(p.Status)
		}
	}
	if kept == 0 || kept > int(l.limits.Cached)+message.MaxResult {
		t.Fatalf("%d MiB of answers are kept on a full disk", kept>>20)
	}
	l.done(l.request(0, 3, 2, "delete"), "")
	q := message.Request{Keyspace: []byte("another"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
	if p := l.ask(l.frame(q, "delete")); p.Status != message.NoSpace {
		t.Fatalf("a session in an empty keyspace: %v", p.Status)
	}
}

// reciter is a machine that says much.
type reciter struct{}

func (reciter) Execute(rows machine.Rows, call machine.Call) []byte {
	switch string(call.Op) {
	case "put":
		rows.Set([]byte("row"), nil)
	case "long":
		return make([]byte, 1<<20)
	}
	return nil
}

func (reciter) Grows(op []byte) bool { return string(op) == "put" }

func (reciter) Tells(op []byte) bool { return string(op) == "long" }

// Changes wait in memory for the next boundary of the order, at some 250 bytes each:
// many that are tiny bring it nearer, like few that are large [I7].
func TestSmallRowsBringABoundary(t *testing.T) {
	l := newLone(t)
	l.machine = scribbler{}
	l.cfg.Params.IntervalSize = 1 << 20
	l.open(false)
	most := 0
	for number := range uint64(100) {
		l.batch(l.ordered(1, number+1, string(binary.BigEndian.AppendUint64(nil, number))))
		rows, _ := l.host.state.Rows.Buffered()
		most = max(most, rows)
	}
	if most > 10_000 {
		t.Fatalf("%d changes wait, after %d slots", most, l.host.state.Seq)
	}
}

// scribbler is a machine that writes a thousand small rows at a time.
type scribbler struct{}

func (scribbler) Execute(rows machine.Rows, call machine.Call) []byte {
	for i := range uint16(1000) {
		rows.Add(binary.BigEndian.AppendUint16(call.Op, i), nil)
	}
	return nil
}

// TestOneClaimIsFalse: what a late replica misses one correct replica still has, and another
// has cut off, and a liar says that it was something else. No f+1 agree, so only a state
// transfer helps; without it the window fills, and the group stands still [I9].
func TestOneClaimIsFalse(t *testing.T) {
	s := newSquad(t) // default parameters
	liar, restarted, late := s.all[1], s.all[2], s.all[3]
	s.put("a")
	late.cut = true
	for range 3 {
		s.put("b")
		s.run(300) // to a stable checkpoint
	}
	flushed, err := restarted.rows.Flush()
	if err != nil {
		t.Fatal(err)
	}
	restarted.log.records = restarted.host.Carry(flushed)
	restarted.start(false, nil)
	s.run(300)
	s.lost = func(x letter) bool {
		if x.from != liar.signer.Public() {
			return false
		}
		switch message.Kind(x.frame.Kind) {
		case message.KindCheckpoint, message.KindViewChange, message.KindNewView:
			return true // it keeps these back
		case message.KindStatus:
			const claims = 8 + 1 + 8 + 8 + 32 + 8 + 1 + 8 + 2
			if x.to != late.signer.Public() || len(x.frame.Body) <= claims || x.frame.Body[claims] == 0xee {
				return false
			}
			body := bytes.Clone(x.frame.Body)
			for at := claims; at < len(body); at += 32 {
				body[at] = 0xee // another batch was executed, it says
			}
			x.frame = wire.Encode(x.frame.Header, body)
			s.mail = append([]letter{x}, s.mail...)
			return true
		}
		return false
	}
	late.cut = false
	late.host.LinkUp(message.ToAll)
	s.run(1000)
	tell := func() {
		for id, m := range s.all {
			t.Logf("replica %d: executed %d, stable %d, view %d, transfers %d", id, m.host.state.Seq, m.host.state.checkpoints.stable, m.host.replica.View(), m.host.Transfers().Installed)
		}
	}
	tell()
	defer tell()
	for i := range 600 {
		if s.ask([]byte("space"), []byte{'c'}, s.client) < 2 {
			for id, m := range s.all {
				t.Logf("replica %d: executed %d, stable %d, view %d, transfers %d", id, m.host.state.Seq, m.host.state.checkpoints.stable, m.host.replica.View(), m.host.Transfers().Installed)
			}
			before := s.all[0].host.state.Seq
			s.run(60_000)
			t.Fatalf("put %d is not executed; ten minutes later %d more slots are", i+1, s.all[0].host.state.Seq-before)
		}
	}
}
