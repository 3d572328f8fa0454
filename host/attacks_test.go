package host

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// batch executes requests as one batch, as a hostile primary orders them.
func (l *lone) batch(requests ...*pbft.Request) {
	l.replies = nil
	l.host.execute(&pbft.Ordered{Seq: pbft.Seq(l.host.state.seq + 1), Time: l.wall, Requests: requests})
}

func (l *lone) ordered(session byte, number uint64, op string) *pbft.Request {
	q := pbft.Request{Keyspace: []byte("space"), Number: number}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
	q.Session[8] = session
	return pbft.NewRequest(l.cfg, l.client, q, [][]byte{[]byte(op)})
}

// A request that a batch names twice, and the next one again, executes once [I3].
func TestRepeatedInABatch(t *testing.T) {
	l := newLone(t)
	a, b := l.ordered(1, 1, "a"), l.ordered(1, 2, "b")
	l.batch(a, a, b, a)
	l.batch(b, a)
	l.batch(l.ordered(1, 3, "c"))
	results, err := pbft.DecodeResults(l.replies[0].Result, 1)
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
	l := newLone(t)
	l.machine = scanner{}
	l.open(false)
	var all []*pbft.Request
	for session := range byte(6) {
		all = append(all, l.ordered(session, 1, "x"))
	}
	l.batch(all...)
	done := 0
	for _, p := range l.replies {
		if p.Status == pbft.Done {
			done++
		} else if p.Status != pbft.Refused {
			t.Errorf("a request too many: %v", p.Status)
		}
	}
	if done != 3 { // the third one goes beyond the bound
		t.Fatalf("I7: %d requests of a million rows each in one batch", done)
	}
	l.batch(all[5])
	if len(l.replies) != 1 || l.replies[0].Status != pbft.Done {
		t.Fatalf("what was refused cannot come again: %v", l.replies)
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
	l := newLone(t)
	var g greedy
	g.gets, g.writes = new(int), new(int)
	l.machine = g
	l.open(false)
	prefix := (&tracked{}).scope([]byte("space"), partMachine).prefix
	l.host.rows.Write(engine.Set, append(prefix, "large"...), make([]byte, 1<<20))
	var gets, writes []*pbft.Request
	for session := range byte(4) {
		q := pbft.Request{Keyspace: []byte("space"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
		q.Session[8] = session
		gets = append(gets, pbft.NewRequest(l.cfg, l.client, q, slices.Repeat([][]byte{[]byte("get")}, pbft.MaxOperations)))
		q.Number = 2
		writes = append(writes, pbft.NewRequest(l.cfg, l.client, q, slices.Repeat([][]byte{[]byte("delete")}, 4)))
	}
	l.batch(gets...)
	l.batch(writes...)
	if *g.gets > 200 || *g.writes > 9<<16 {
		t.Fatalf("I7: in one batch %d rows of a megabyte were got, in one %d rows written", *g.gets, *g.writes)
	}
}

// Members choose how long their addresses are. After many changes of a large
// group, a word of an old epoch is answered by a frame all the same: it ends no
// replica.
func TestLongHistoryFitsAFrame(t *testing.T) {
	m := newMember(t)
	closing := &pbft.Closing{Next: make([]byte, 24<<10)} // 64 members, 21 of them hostile
	for epoch := range uint64(tellSize) {
		m.host.o.Store.Set(closingKey(m.cfg.Group, epoch+1), encodeClosing(closing))
	}
	later := *m.cfg
	later.Epoch = tellSize + 1
	first := *m.cfg
	m.cfg, *m.host.cfg = &first, later // the host shares its configuration with the replica
	old := (&pbft.Probe{}).Frame(m.cfg)
	m.host.Receive(Source{Replica: pbft.FromClient}, old)
	if m.told == 0 || m.told > pbft.MaxClosings {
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
		m.give(2, m.signed(pbft.KindViewChange, 2, bytes.Clone(junk)))
		ids = append(ids, m.recorded[salt].ID())
	}
	sent, worth := 0, 0
	for range 1000 {
		m.reports = nil
		if m.host.Receive(Source{Replica: pbft.FromClient}, (&pbft.Probe{Wanted: ids}).Frame(m.cfg)) {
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
		if p := l.ask(l.request(session, 1, 0, "")); p.Status != pbft.Done {
			t.Fatalf("session %d: %v", session, p.Status)
		}
	}
	if p := l.ask(before); p.Status != pbft.Expired {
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
		if p := l.ask(l.request(session, 2, 0, "long")); p.Status == pbft.Done {
			kept += len(p.Result)
		} else if p.Status != pbft.NoSpace {
			t.Fatal(p.Status)
		}
	}
	if kept == 0 || kept > int(l.limits.Cached)+pbft.MaxResult {
		t.Fatalf("%d MiB of answers are kept on a full disk", kept>>20)
	}
	l.done(l.request(0, 3, 2, "delete"), "")
	q := pbft.Request{Keyspace: []byte("another"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
	if p := l.ask(l.frame(q, "delete")); p.Status != pbft.NoSpace {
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
		rows, _ := l.host.rows.Buffered()
		most = max(most, rows)
	}
	if most > 10_000 {
		t.Fatalf("%d changes wait, after requests of %d bytes in all", most, l.host.state.bytes)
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
		switch pbft.Kind(x.frame.Kind) {
		case pbft.KindCheckpoint, pbft.KindViewChange, pbft.KindNewView:
			return true // it keeps these back
		case pbft.KindStatus:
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
	late.host.LinkUp(pbft.ToAll)
	s.run(1000)
	tell := func() {
		for id, m := range s.all {
			t.Logf("replica %d: executed %d, stable %d, view %d, transfers %d", id, m.host.state.seq, m.host.checkpoints.stable, m.host.replica.View(), m.host.Transfers().Installed)
		}
	}
	tell()
	defer tell()
	for i := range 600 {
		if s.ask([]byte("space"), []byte{'c'}, s.client) < 2 {
			for id, m := range s.all {
				t.Logf("replica %d: executed %d, stable %d, view %d, transfers %d", id, m.host.state.seq, m.host.checkpoints.stable, m.host.replica.View(), m.host.Transfers().Installed)
			}
			before := s.all[0].host.state.seq
			s.run(60_000)
			t.Fatalf("put %d is not executed; ten minutes later %d more slots are", i+1, s.all[0].host.state.seq-before)
		}
	}
}

// TestLeasesWithManyKeysEndAtOnce: one client's leases end in the same moment, with as many
// keys as they may have; a slot costs no more than a batch may.
func TestLeasesWithManyKeysEndAtOnce(t *testing.T) {
	const leases, keys = 64, 1500 // of 60,000 that a lease may have
	x := &tracked{store: newEngine(t)}
	rows, long := x.scope([]byte("space"), partMachine), strings.Repeat("x", 240)
	do := func(op interface{ Encode() []byte }) {
		r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Keyspace: []byte("space"), Time: 1000, Op: op.Encode()}))
		if err != nil || r.Code != kv.CodeOK {
			t.Fatal(err, r.Code)
		}
	}
	for id := range int64(leases) {
		do(kv.Grant{ID: id + 1, TTL: 3600})
		for k := range keys {
			do(kv.Put{Key: fmt.Appendf(nil, "%s%d/%d", long, id, k), Lease: id + 1})
		}
	}
	x.cost = 0
	kv.Machine{}.Expire(rows, 1000+3600_000)
	t.Logf("one slot: %d keys, cost %d of %d", leases*keys, x.cost, maxCost)
	if x.cost > maxCost {
		t.Errorf("a slot costs %.1f times what a batch may; with full leases %.0f times", float64(x.cost)/maxCost, float64(x.cost)/maxCost*60000/keys)
	}
}
