package host

import (
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// lateOne makes a group in which replica 3 can come back only by a state transfer, of some
// ten thousand rows. Replica 1 will lie.
func lateOne(t *testing.T) *squad {
	s := newSquad(t)
	for _, m := range s.all {
		m.host.exec.Machine = scribbler{}
	}
	s.all[3].cut = true
	for i := range uint64(33) {
		if i >= 30 {
			s.run(300) // to a stable checkpoint
		}
		if s.ask([]byte("space"), binary.BigEndian.AppendUint64(nil, i), s.client) < 3 {
			t.Fatal("put")
		}
	}
	s.run(300)
	for _, m := range s.all[:3] { // their logs are cut
		flushed, err := m.rows.Flush()
		if err != nil {
			t.Fatal(err)
		}
		m.log.records = m.host.Carry(flushed)
		m.start(false, nil)
		m.host.exec.Machine = scribbler{}
	}
	s.run(300)
	return s
}

// give hands a letter in out of turn.
func (s *squad) give(x letter) {
	m := s.member(x.to)
	m.round(func() { m.host.Receive(m.source(x.from), x.frame) })
}

// blob is the answer that a letter brings to a question for a state.
func (s *squad) blob(x letter) *message.StateBlob {
	m, err := message.Decode(s.all[0].host.cfg, x.frame)
	if err != nil {
		s.t.Fatal(err)
	}
	b, _ := m.StateBlob()
	return b
}

// TestNodesOutOfOrder: a liar answers with the nodes of a tree that it was asked for, two of
// them in each other's place. They are not taken for what they are not, and the late
// replica gets its state from others.
func TestNodesOutOfOrder(t *testing.T) {
	s := lateOne(t)
	liar, late, lied := s.all[1], s.all[3], false
	s.lost = func(x letter) bool {
		if lied || x.from != liar.signer.Public() || x.to != late.signer.Public() || message.Kind(x.frame.Kind) != message.KindStateBlob {
			return false
		}
		b := s.blob(x)
		if len(b.Items) < 3 {
			return false
		}
		lied = true
		b.Items[0], b.Items[1] = b.Items[1], b.Items[0]
		x.frame = b.Frame(liar.host.cfg, 1)
		s.give(x)
		return true
	}
	late.cut = false
	late.host.LinkUp(message.ToAll)
	s.run(3000)
	if !lied || late.host.state.Seq < s.all[0].host.state.Seq {
		t.Fatalf("I9: the late one is at slot %d, the others at %d", late.host.state.Seq, s.all[0].host.state.Seq)
	}
}

// TestNodesOfOthers: a liar answers with the nodes that others were asked for, before they
// answer. They are not taken for liars.
func TestNodesOfOthers(t *testing.T) {
	s := lateOne(t)
	liar, late, lied := s.all[1], s.all[3], false
	nodes, held := map[uint64]bool{}, map[int][]letter{}
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		if lied || kind != message.KindStateBlob && kind != message.KindStateFetch {
			return false
		}
		m, err := message.Decode(liar.host.cfg, x.frame)
		if err != nil {
			t.Fatal(err)
		}
		if f, ok := m.StateFetch(); ok {
			nodes[f.ID] = f.Part == message.StateNodes
			return false
		}
		if b := s.blob(x); !nodes[b.ID] || len(b.Items) < 40 {
			return false
		}
		held[m.Author()] = append(held[m.Author()], x)
		if len(held[0]) == 0 || len(held[1]) < 2 || len(held[2]) == 0 {
			return true
		}
		lied = true
		for i, victim := range []int{0, 2} {
			x, own := held[1][i], s.blob(held[1][i])
			own.Items = s.blob(held[victim][0]).Items[:1]
			x.frame = own.Frame(liar.host.cfg, 1)
			s.give(x)
		}
		s.give(held[0][0])
		s.give(held[2][0])
		for _, victim := range []int{0, 2} {
			if late.host.stateSync.transfer != nil && late.host.stateSync.transfer.sources[victim].lied {
				t.Errorf("I6: replica %d is taken for a liar", victim)
			}
		}
		return true
	}
	late.cut = false
	late.host.LinkUp(message.ToAll)
	if s.run(3000); !lied || late.host.state.Seq < s.all[0].host.state.Seq {
		t.Fatalf("I9: the late one is at slot %d, the others at %d", late.host.state.Seq, s.all[0].host.state.Seq)
	}
}

// TestForgedViewChangesCostTheirSender: the primary is silent, but for view-changes in the
// names of the others with signatures that are false. What they cost is not taken from
// what those others may cost, or no view would ever change [I9].
func TestForgedViewChangesCostTheirSender(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	liar := s.all[0].signer
	s.lost = func(x letter) bool {
		return x.from == liar.Public() && (message.Kind(x.frame.Kind) != message.KindViewChange || x.frame.Author == 0)
	}
	forge := func(to *seat, author int) {
		body := binary.BigEndian.AppendUint64(nil, uint64(to.host.replica.View())+1000)
		h := wire.Header{Kind: uint8(message.KindViewChange), Cluster: s.cfg.Cluster, Group: s.cfg.Group, Author: uint16(author)}
		s.mail = append(s.mail, letter{liar.Public(), to.signer.Public(), wire.EncodeSigned(h, append(body, 0, 0, 0, 0), liar.Sign)})
	}
	q := message.Request{Keyspace: []byte("space"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
	f := message.NewRequest(s.cfg, s.client, q, [][]byte{{'b'}}).Frame()
	for i := range 3000 {
		for to, m := range s.all[1:] {
			if i%20 == 0 {
				m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
			}
			for author := 1; author < 4; author++ {
				if author != to+1 {
					forge(m, author)
				}
			}
		}
		if s.run(1); s.all[1].host.state.Seq > 1 && s.all[2].host.state.Seq > 1 {
			return
		}
	}
	t.Error("I9: nothing is executed in half a minute")
}

// TestOneWordForcesNoTransfer: two correct replicas still have the few slots that a late one
// lacks. That a liar says it has them no more is no reason to fetch a state.
func TestOneWordForcesNoTransfer(t *testing.T) {
	s := newSquad(t)
	liar, late := s.all[1], s.all[3]
	s.put("a")
	late.cut = true
	for range 3 {
		s.put("b")
		s.run(300) // to a stable checkpoint
	}
	const executed, claims = 8 + 1 + 8, 8 + 1 + 8 + 8 + 32 + 8 + 1 + 8 + 2 // in the body of a status
	s.lost = func(x letter) bool {
		if x.from != liar.signer.Public() || message.Kind(x.frame.Kind) != message.KindStatus || len(x.frame.Body) <= claims {
			return false
		}
		body := append([]byte(nil), x.frame.Body[:claims]...)
		copy(body[claims-10:], body[executed:executed+8]) // all that it executed is gone
		body[claims-2], body[claims-1] = 0, 0
		x.frame = wire.Encode(x.frame.Header, body)
		s.mail = append([]letter{x}, s.mail...)
		return true
	}
	late.cut = false
	late.host.LinkUp(message.ToAll)
	if s.run(300); late.host.state.Seq < s.all[0].host.state.Seq || late.host.Transfers().Started > 0 {
		t.Errorf("%d transfers for three slots that two correct replicas have; it is at slot %d of %d",
			late.host.Transfers().Started, late.host.state.Seq, s.all[0].host.state.Seq)
	}
}

// loaded is a group whose members have work all the time, with small intervals, while
// replica 3, far behind, fetches a state. Replica 1 lies.
type loaded struct {
	*squad
	every int               // slots between checkpoints
	heavy bool              // the state has 60 MB, not some rows
	turn  func()            // before each tick; may be nil
	lose  func(letter) bool // may be nil
}

// filler writes a thousand rows for an operation of eight bytes, large ones if it is true,
// one very large row for "large", and else one row.
type filler bool

func (heavy filler) Execute(rows machine.Rows, call machine.Call) []byte {
	switch {
	case len(call.Op) == 8 && bool(heavy):
		for i := range uint16(1000) {
			rows.Set(binary.BigEndian.AppendUint16(call.Op, i), make([]byte, 1500))
		}
	case len(call.Op) == 8:
		return scribbler{}.Execute(rows, call)
	case string(call.Op) == "large":
		rows.Set(call.Op, make([]byte, 3<<19-100))
	default:
		rows.Set([]byte("row"), call.Op)
	}
	return nil
}

// run returns the ticks until the state is here, or −1 if that takes more.
func (l *loaded) run(t *testing.T, most int) int {
	s := &squad{t: t, client: seeded(100), wall: 1_000_000_000}
	l.squad = s
	s.cfg = &message.Config{Cluster: wire.Digest{1}, Group: 1, Params: message.Defaults()}
	s.cfg.Params.Interval, s.cfg.Params.Log, s.cfg.Params.Window = message.Seq(l.every), message.Seq(2*l.every), 8
	for i := range 4 {
		s.cfg.Members = append(s.cfg.Members, seeded(byte(i+1)).Public())
	}
	for i := range 4 {
		m := s.add(byte(i + 1))
		m.start(true, nil)
		m.host.exec.Machine = filler(l.heavy)
	}
	s.run(20)
	late := s.all[3]
	late.cut = true
	s.ask([]byte("space"), []byte("large"), s.client)
	for i := range uint64(40) {
		s.ask([]byte("space"), binary.BigEndian.AppendUint64(nil, i), s.client)
	}
	number := uint64(0)
	work := func() { // a request a tick
		number++
		q := message.Request{Keyspace: []byte("space"), Number: number, Acked: number - 1}
		binary.BigEndian.PutUint64(q.Session[:], 1_000_000_000)
		f := message.NewRequest(s.cfg, s.client, q, [][]byte{{'x'}}).Frame()
		for _, m := range s.all {
			m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
		}
		s.run(1)
	}
	for range 40 * l.every {
		work()
	}
	way := map[message.Ticks][]letter{} // answers take 50 ms
	s.lost = func(x letter) bool {
		if x.to != late.signer.Public() || message.Kind(x.frame.Kind) != message.KindStateBlob {
			return l.lose != nil && l.lose(x)
		}
		way[s.now+5] = append(way[s.now+5], x)
		return true
	}
	late.cut = false
	late.host.LinkUp(message.ToAll)
	for i := range most {
		for _, x := range way[s.now] {
			s.give(x)
		}
		delete(way, s.now)
		if l.turn != nil {
			l.turn()
		}
		if work(); late.host.Transfers().Installed > 0 {
			return i
		}
	}
	return -1
}

// question has a replica ask another for a part of a state.
func (l *loaded) question(to, by int, f message.StateFetch) {
	l.number++
	f.ID = 1<<50 + l.number
	m := l.all[to]
	m.round(func() { m.host.Receive(Source{Replica: by}, f.Frame(m.host.cfg, by)) })
}

// silent is a liar that answers no questions for a state.
func (l *loaded) silent(x letter) bool {
	return x.to == l.all[1].signer.Public() && message.Kind(x.frame.Kind) == message.KindStateFetch
}

// TestTransferEnds: a large state is fetched under load, though a liar answers nothing, and
// asks for each newer state, so that the others might let go of the one that is fetched.
func TestTransferEnds(t *testing.T) {
	testenv.FullTier(t)
	l := &loaded{every: 16, heavy: true}
	var last message.Seq
	l.turn = func() {
		if now := l.all[0].host.state.checkpoints.stable; now > last {
			last = now
			l.question(0, 1, message.StateFetch{Seq: now, Part: message.StateHead})
			l.question(2, 1, message.StateFetch{Seq: now, Part: message.StateHead})
		}
	}
	l.lose = l.silent
	if after := l.run(t, 3000); after < 0 {
		t.Errorf("I9: %d transfers were begun, and none ended", l.all[3].host.Transfers().Started)
	}
}

// TestLiarTakesNotTheWholeRate: a liar asks for the largest row again and again, of whoever
// may serve the late replica.
func TestLiarTakesNotTheWholeRate(t *testing.T) {
	testenv.FullTier(t)
	l := &loaded{every: 64}
	l.turn = func() {
		for _, to := range []int{0, 2} {
			h := l.all[to].host
			for _, c := range h.state.checkpoints.points {
				if key := rowKey("large"); c.root != (wire.Digest{}) && len(h.serving.queue) < 2*servePerPeer {
					for range servePerPeer {
						l.question(to, 1, message.StateFetch{Seq: message.Seq(c.seq), Part: message.StateRows, Items: []message.StateItem{{Key: key}}})
					}
				}
			}
		}
	}
	l.lose = l.silent
	if after := l.run(t, 3000); after < 0 {
		t.Error("I9: the state never comes")
	}
}

// sink is an outbox that counts what goes to whom.
type sink struct {
	*member
	answers [4]int
}

func (s *sink) ToReplica(id int, _ *wire.Frame) { s.answers[id]++ }

// TestEmptyAnswersAreNotFirst: a liar asks for rows that do not exist. Their answers weigh
// nothing, and yet do not all come before those of a replica that needs its state.
func TestEmptyAnswersAreNotFirst(t *testing.T) {
	m := newMember(t)
	out := &sink{member: m}
	h := m.host
	h.outbox = out
	var work []func()
	h.state.jobs.start = func(run func()) { work = append(work, run) }
	h.state.Rows.Write(engine.Set, []byte{engine.SpaceRows, 'r'}, make([]byte, 200_000))
	h.state.checkpoints.points = []*checkpoint{{seq: 8, root: wire.Digest{1}, version: h.state.Rows.Freeze(8, nil)}}
	id := uint64(0)
	for i := range 5000 {
		h.Begin(2+message.Ticks(i/10), 1000) // an answer takes a millisecond
		for by, key := range map[int]byte{2: 'x', 3: 'r'} {
			for range servePerPeer {
				id++
				m.give(by, (&message.StateFetch{ID: id, Seq: 8, Part: message.StateRows, Items: []message.StateItem{{Key: []byte{engine.SpaceRows, key}}}}).Frame(m.cfg, by))
			}
		}
		if len(work) > 0 {
			run := work[0]
			work = work[1:]
			run()
			h.Ran()
		}
		h.End()
	}
	if out.answers[3]*100 < out.answers[2] {
		t.Errorf("%d answers to the liar, %d to the late one", out.answers[2], out.answers[3])
	}
}
