package host

import (
	"crypto/ed25519"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// dear is a machine that reads 127 MiB for an operation "d", and then as many rows as it
// says: all that a batch may cost.
type dear struct{}

func (dear) Execute(rows machine.Rows, call machine.Call) []byte {
	switch {
	case string(call.Op) == "fill":
		rows.Set([]byte("big"), make([]byte, 1<<20))
	case call.Op[0] == 'd':
		for range 127 {
			rows.Get([]byte("big"))
		}
		for range binary.BigEndian.Uint16(call.Op[1:]) {
			rows.Get([]byte("none"))
		}
	default:
		rows.Set(call.Op, make([]byte, 640))
	}
	return []byte("ok")
}

// costly is a group of such machines, in which a liar has an accomplice among the clients.
type costly struct {
	*squad
	friend auth.Signer
	begun  uint64
}

func newCostly(t *testing.T) *costly {
	c := &costly{newSquad(t), seeded(101), 0}
	for _, m := range c.all {
		m.host.exec.Machine = dear{}
		m.host.exec.Allowed = func(auth.PublicKey) bool { return true }
	}
	c.put("fill")
	c.run(5)
	c.begun = uint64(c.wall)
	return c
}

func (c *costly) request(by auth.Signer, keyspace string, number uint64, ops ...string) *wire.Frame {
	q := message.Request{Keyspace: []byte(keyspace), Number: number, Acked: number - 1}
	binary.BigEndian.PutUint64(q.Session[:], c.begun)
	var raw [][]byte
	for _, op := range ops {
		raw = append(raw, []byte(op))
	}
	return message.NewRequest(c.cfg, by, q, raw).Frame()
}

// dearest is the accomplice's request, with so many rows on top.
func (c *costly) dearest(number uint64, rows int) *wire.Frame {
	return c.request(c.friend, "space", number, string(binary.BigEndian.AppendUint16([]byte{'d'}, uint16(rows))))
}

func (m *seat) hears(client auth.Signer, f *wire.Frame) {
	m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: client.Public()}, f) })
}

// propose is the next batch of primary 0, and its proposal.
func (c *costly) propose(list ...*wire.Frame) (batch, proposal *wire.Frame) {
	h := wire.Header{Kind: uint8(message.KindBatch), Cluster: c.cfg.Cluster, Group: c.cfg.Group, Author: wire.NoAuthor}
	var w, v wire.Writer
	w.I64(c.wall)
	w.U16(uint16(len(list)))
	for _, f := range list {
		d := f.Digest()
		w.Raw(d[:])
	}
	batch = wire.Encode(h, w.B)
	d := batch.Digest()
	v.U64(0)
	v.U64(c.all[1].host.state.Seq + 1)
	v.Raw(d[:])
	h.Kind, h.Author = uint8(message.KindPrePrepare), 0
	return batch, wire.EncodeSigned(h, v.B, c.all[0].signer.Sign)
}

// TestAlwaysBehindADearOne: a primary has one client's request in each batch, behind one that
// costs as much as a batch may. So it is put off each time. It does not count as new for that,
// and the primary is left; the next one does not take it for proposed [I9].
func TestAlwaysBehindADearOne(t *testing.T) {
	c := newCostly(t)
	c.all[0].cut = true // its batches are made by hand
	victim := c.request(c.client, "mine", 7, "victim")
	for number := range uint64(50) { // five seconds
		first := c.dearest(100+number, 1<<15)
		batch, proposal := c.propose(first, victim)
		for _, m := range c.all[1:] {
			m.hears(c.friend, first)
			m.hears(c.client, victim)
			if m.host.replica.View() == 0 {
				m.round(func() {
					m.host.Receive(Source{Replica: 0}, batch)
					m.host.Receive(Source{Replica: 0}, proposal)
				})
			}
		}
		if c.run(10); len(c.all[1].results[7]) > 0 && len(c.all[2].results[7]) > 0 {
			return
		}
	}
	t.Errorf("I9: not executed in five seconds; view %d", c.all[1].host.replica.View())
}

// TestBehindAStrangerAndADearOne: as before, but each batch begins with a request that may
// not execute, or with a newer one of the same client. That does not make it the turn of the
// dear one behind it, and the primary is left [I9].
func TestBehindAStrangerAndADearOne(t *testing.T) {
	for name, first := range map[string]func(c *costly, number uint64) *wire.Frame{
		"a key made for this batch": func(c *costly, number uint64) *wire.Frame {
			seed := make([]byte, ed25519.SeedSize)
			binary.BigEndian.PutUint64(seed, number)
			return c.request(auth.NewSigner(ed25519.NewKeyFromSeed(seed)), "x", 1, "x")
		},
		"the client's newest request": func(c *costly, number uint64) *wire.Frame {
			return c.request(c.client, "yours", 1000+number, "x")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCostly(t)
			for _, m := range c.all {
				m.host.exec.Allowed = func(k auth.PublicKey) bool { return k == c.friend.Public() || k == c.client.Public() }
			}
			c.all[0].cut = true
			tick := c.late(10) // a slot takes a tenth of a second
			victim, one := c.request(c.client, "mine", 7, "victim"), c.all[1].host
			for number := range uint64(100) {
				head, dearest := first(c, 1+number), c.dearest(100+number, 1<<15)
				batch, proposal := c.propose(head, dearest, victim)
				for _, m := range c.all[1:] {
					m.hears(c.friend, dearest)
					m.hears(c.client, victim)
					m.hears(c.client, head) // refused if it is another's
					m.round(func() {
						m.host.Receive(Source{Replica: 0}, batch)
						m.host.Receive(Source{Replica: 0}, proposal)
					})
					m.round(func() { m.host.Receive(Source{Replica: 0}, head) }) // its body is wanted
				}
				for seq := one.state.Seq; one.state.Seq == seq && one.replica.View() == 0; {
					tick()
				}
				if one.replica.View() > 0 {
					return
				}
			}
			t.Errorf("I9: put off in 100 slots, and nobody leaves the primary")
		})
	}
}

// late has all commits take so long. What it returns runs the group for a tick.
func (s *squad) late(delay message.Ticks) (tick func()) {
	way := map[message.Ticks][]letter{}
	s.lost = func(x letter) bool {
		if message.Kind(x.frame.Kind) != message.KindCommit {
			return false
		}
		way[s.now+delay] = append(way[s.now+delay], x)
		return true
	}
	return func() {
		s.run(1)
		for _, x := range way[s.now] {
			s.give(x)
		}
		delete(way, s.now)
	}
}

// TestNotCutInTwo: a request stands behind one that costs nearly as much as a batch may. It is
// put off or executed, and not answered in part as too large.
func TestNotCutInTwo(t *testing.T) {
	c := newCostly(t)
	var whole wire.Writer
	for range 3 {
		message.EncodeResults(&whole, []byte("ok"))
	}
	want := message.ResultDigest(whole.B)
	low, high := 0, 1<<15
	for number := uint64(1); number < 40; number++ {
		rows := (low + high) / 2
		first, victim := c.dearest(2*number, rows), c.request(c.client, "mine", 2*number+1, "one", "two", "three")
		for _, m := range c.all {
			m.round(func() { // both in one batch
				m.host.Receive(Source{Replica: pbft.FromClient, Client: c.friend.Public()}, first)
				m.host.Receive(Source{Replica: pbft.FromClient, Client: c.client.Public()}, victim)
			})
		}
		c.run(5)
		switch got := c.all[1].results[2*number+1]; {
		case got[string(want[:])]:
			low = rows
		case len(got) > 0:
			t.Fatalf("three small writes behind %d rows are answered in part", rows)
		default:
			high = rows
		}
	}
}

// ahead has replica 1 delay its commits to another, or the primary to all but replica 1, and
// say that it executed far more, so that f+1 are ahead of a correct replica once in a while.
func (s *squad) ahead(liar auth.PublicKey, hit func(to auth.PublicKey) bool, delay message.Ticks) (tick func()) {
	const executed, claims = 8 + 1 + 8, 8 + 1 + 8 + 8 + 32 + 8 + 1 + 8 + 2
	way, before := map[message.Ticks][]letter{}, s.lost
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		switch {
		case before != nil && before(x):
			return true
		case x.from != liar || s.member(x.to) == nil || !hit(x.to):
			return false
		case kind == message.KindCommit:
			way[s.now+delay] = append(way[s.now+delay], x)
			return true
		case kind == message.KindStatus && len(x.frame.Body) >= claims && x.frame.Body[executed] != 1:
			body := append([]byte(nil), x.frame.Body[:claims]...)
			copy(body[executed:], binary.BigEndian.AppendUint64(nil, 1<<56))
			body[claims-2], body[claims-1] = 0, 0
			x.frame = wire.Encode(x.frame.Header, body)
			s.give(x)
			return true
		}
		return false
	}
	return func() {
		for _, x := range way[s.now] {
			s.give(x)
		}
		delete(way, s.now)
		s.run(1)
	}
}

// TestStarvedByCatchUps: a primary never orders one client's request. It lets one replica
// execute each slot before the others, which are behind for a moment in each: what waits
// there does not become young by that [I9].
func TestStarvedByCatchUps(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.client = seeded(100)
	liar, one := s.all[0].signer.Public(), s.all[1].signer.Public()
	ask := func(m *seat, keyspace string, number uint64) *wire.Frame {
		q := message.Request{Keyspace: []byte(keyspace), Number: number, Acked: number - 1}
		binary.BigEndian.PutUint64(q.Session[:], 1_000_000_000)
		f := message.NewRequest(s.cfg, s.client, q, [][]byte{[]byte(keyspace)}).Frame()
		m.hears(s.client, f)
		return f
	}
	victim := ask(s.all[1], "victim", 9)
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		if x.to == liar {
			return x.frame.Digest() == victim.Digest() || kind == message.KindViewChange || kind == message.KindStatus && x.from == one
		}
		return x.from == liar && x.to == one && kind == message.KindPrePrepare
	}
	tick := s.ahead(liar, func(to auth.PublicKey) bool { return to != one }, 15)
	for i := range uint64(3000) { // half a minute
		if i%20 == 0 {
			ask(s.all[0], "other", 1+i/20)
		}
		if i%100 == 0 {
			for _, m := range s.all[1:] {
				ask(m, "victim", 9)
			}
		}
		if tick(); len(s.all[2].results[9]) > 0 && len(s.all[3].results[9]) > 0 && s.all[2].host.replica.View() > 0 {
			return
		}
	}
	t.Errorf("I9: not executed in half a minute; view %d", s.all[2].host.replica.View())
}

// TestAloneInAView: a replica was cut off for a moment and is alone in view 1. The primary,
// which is correct, ends view 0 for it after a minute, though a liar lets it fall behind
// now and then [I9].
func TestAloneInAView(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	apart, primary, number := s.all[3], s.all[0].signer.Public(), uint64(0)
	work := func() {
		number++
		q := message.Request{Keyspace: []byte("other"), Number: number, Acked: number - 1}
		binary.BigEndian.PutUint64(q.Session[:], 1_000_000_000)
		for _, m := range s.all {
			m.hears(s.client, message.NewRequest(s.cfg, s.client, q, [][]byte{[]byte("x")}).Frame())
		}
	}
	apart.cut = true
	work()
	s.run(200)
	if apart.cut = false; apart.host.replica.View() == 0 {
		t.Fatal("it is not alone")
	}
	tick := s.ahead(s.all[1].signer.Public(), func(to auth.PublicKey) bool { return to == primary }, 15)
	for i := range 8000 {
		if i%20 == 0 {
			work()
		}
		if tick(); s.all[0].host.replica.View() > 0 {
			return
		}
	}
	t.Errorf("I9: replica 3 is alone in view %d", apart.host.replica.View())
}

// chores is a machine in whose keyspaces as many things fall due as an operation says, all at
// once. Each costs 0.39 of what a batch may, as a full lease of package kv does.
type chores struct{}

func (chores) Execute(rows machine.Rows, call machine.Call) []byte {
	if len(call.Op) == 2 {
		rows.Set([]byte("big"), make([]byte, 1<<20))
		rows.Set([]byte("due"), append(binary.BigEndian.AppendUint64(nil, uint64(call.Time/10_000*10_000+10_000)), call.Op[0]))
	} else {
		rows.Set([]byte("x"), call.Op)
	}
	return []byte("ok")
}

func (chores) Due(rows machine.Rows) int64 {
	if v, ok := rows.Get([]byte("due")); ok && v[8] > 0 {
		return int64(binary.BigEndian.Uint64(v))
	}
	return 0
}

func (c chores) Expire(rows machine.Rows, now int64) {
	if at := c.Due(rows); at != 0 && at <= now {
		v, _ := rows.Get([]byte("due"))
		for range 50 {
			rows.Get([]byte("big"))
		}
		rows.Set([]byte("due"), append(append([]byte(nil), v[:8]...), v[8]-1))
	}
}

// TestDueTakesNoRequestsRoom: a client has leases end at once in three keyspaces. Another's
// request is executed in between: no slot is used up by what is due.
func TestDueTakesNoRequestsRoom(t *testing.T) {
	s := newSquad(t)
	for _, m := range s.all {
		m.host.exec.Machine = chores{}
	}
	for _, space := range []string{"p", "q", "r"} {
		if s.ask([]byte(space), []byte{200, 0}, s.client) < 3 {
			t.Fatal("fill")
		}
	}
	q := message.Request{Keyspace: []byte("victim"), Number: 77, Acked: 76}
	binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
	f := message.NewRequest(s.cfg, s.client, q, [][]byte{[]byte("x")}).Frame()
	begin, first, done := s.all[1].host.state.Seq, uint64(0), uint64(0)
	s.lost = func(letter) bool {
		seq := s.all[1].host.state.Seq
		if first == 0 && seq >= begin+3 { // they are ending
			first = seq
			for _, m := range s.all {
				m.hears(s.client, f)
			}
		}
		if done == 0 && len(s.all[1].results[77]) > 0 {
			done = seq
		}
		return false
	}
	s.run(1000)
	if first == 0 || done == 0 || done > first+5 {
		t.Errorf("asked for at slot %d, executed at slot %d; each slot between costs a third of a second", first, done)
	}
}

// TestDearRequestsTakeTurns: one client has as many requests under way as it may, each of
// which costs as much as a batch may. Another's small one comes in the same round, and is put
// off with them. It is executed soon all the same, for clients take turns.
func TestDearRequestsTakeTurns(t *testing.T) {
	c := newCostly(t)
	const many = 60 // of 64
	victim, begin, done := c.request(c.client, "mine", 777, "victim"), c.all[1].host.state.Seq, uint64(0)
	c.lost = func(letter) bool {
		if done == 0 && len(c.all[1].results[777]) > 0 {
			done = c.all[1].host.state.Seq
		}
		return false
	}
	dearest := func(by auth.Signer, number uint64) *wire.Frame {
		q := message.Request{Keyspace: []byte("space"), Number: number}
		binary.BigEndian.PutUint64(q.Session[:], c.begun)
		return message.NewRequest(c.cfg, by, q, [][]byte{{'d', 0x80, 0}}).Frame()
	}
	for _, m := range c.all {
		m.round(func() {
			for number := uint64(1); number <= many; number++ {
				m.host.Receive(Source{Replica: pbft.FromClient, Client: c.friend.Public()}, dearest(c.friend, number))
				if number == many/2 {
					m.host.Receive(Source{Replica: pbft.FromClient, Client: c.client.Public()}, victim)
				}
			}
		})
	}
	c.run(300)
	if done == 0 || done > begin+5 {
		t.Errorf("asked for at slot %d, executed at slot %d of %d; each slot between costs a third of a second", begin, done, c.all[1].host.state.Seq)
	}
}

// TestLeftOutIsTold: an operation costs as much as a batch may. Those after it in its request
// are left out, and their callers can tell: they were not answered with something too large.
func TestLeftOutIsTold(t *testing.T) {
	l := newLone(t)
	l.machine = dear{}
	l.open(false)
	l.done(l.request(0, 1, 0, "fill"), "ok")
	p := l.ask(l.request(1, 1, 0, "d\x7f\xff", "one", "two"))
	results, err := message.DecodeResults(p.Result, 3)
	if err != nil || string(results[0]) != "ok" || results[1] != nil || results[2] != nil {
		t.Fatalf("%v: %q, %v", p.Status, results, err)
	}
	if _, ok := l.host.state.Rows.Get(rowKey("one")); ok {
		t.Error("what was left out was executed")
	}
}

// TestTakingTurnsIsNoFault: many clients have a dear request each, and one that asks first
// has four. It is put off again and again, since all take turns; the primary is correct, and
// stays.
func TestTakingTurnsIsNoFault(t *testing.T) {
	c := newCostly(t)
	way := map[message.Ticks][]letter{}
	c.lost = func(x letter) bool { // a slot takes a tenth of a second
		if message.Kind(x.frame.Kind) != message.KindCommit {
			return false
		}
		way[c.now+10] = append(way[c.now+10], x)
		return true
	}
	ask := func(members []*seat, clients byte) {
		for _, m := range members {
			m.round(func() {
				for by := range clients {
					for number := uint64(1); number == 1 || by == 0 && number <= 4; number++ {
						q := message.Request{Keyspace: []byte("space"), Number: number}
						binary.BigEndian.PutUint64(q.Session[:], c.begun)
						f := message.NewRequest(c.cfg, seeded(110+by), q, [][]byte{{'d', 0x80, 0}}).Frame()
						m.host.Receive(Source{Replica: pbft.FromClient, Client: seeded(110 + by).Public()}, f)
					}
				}
			})
		}
	}
	ask(c.all[1:], 1)
	c.run(1) // the primary hears of them a tick later
	ask(c.all, 15)
	for range 400 {
		for _, x := range way[c.now] {
			c.give(x)
		}
		delete(way, c.now)
		if c.run(1); c.all[1].host.replica.View() > 0 {
			t.Fatal("a correct primary is left")
		}
	}
}
