package host

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// TestNewcomerIsNoWitness: a replaced member alone has the certificate that ended its epoch,
// and its links are slow. The liar and the newcomer say that they know; but the newcomer
// cannot tell those who do not, for whom it is a stranger. So the old one stays [I9].
func TestNewcomerIsNoWitness(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	k0, k1, k2, liar := s.all[0].signer.Public(), s.all[1].signer.Public(), s.all[2].signer.Public(), s.all[3].signer.Public()
	slow := true
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		vote := kind == message.KindPrePrepare || kind == message.KindPrepare || kind == message.KindCommit
		switch {
		case x.from == liar && x.to == k0:
			return !(slow && vote) // helps it to execute the last slot, no more
		case x.from == liar && x.to == k2:
			return true
		case x.from == k1 && (x.to == k0 || x.to == k2):
			return slow
		case x.from == seeded(11).Public(): // the newcomer
			return s.member(x.to).host.cfg.Epoch == 0 && x.to != k1
		}
		return false
	}
	newcomer := s.replace(1, 11, s.client)
	old := s.all[1]
	newcomer.start(true, s.chain(old))
	s.run(200)
	slow = false
	old.cut = old.host.Halted() != message.ReasonNone // then its process has ended
	if s.run(3000); s.all[0].host.cfg.Epoch == 0 || s.all[2].host.cfg.Epoch == 0 {
		t.Error("I9: two members never hear of their next epoch")
	}
}

// TestNewcomerCrashesBetweenEpochs: of the epochs before its first a newcomer logs only the
// last, so that no crash leaves it among the members of the past; the rows have the others,
// also when it begins with none.
func TestNewcomerCrashesBetweenEpochs(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	first := s.replace(1, 11, s.client)
	s.all[1].cut = true
	first.start(true, s.chain(s.all[0]))
	s.put("b")
	s.run(200)
	second := s.replace(2, 12, s.client)
	s.all[2].cut = true
	chain := s.chain(s.all[0])
	if _, err := second.open(true, chain); err != nil || len(chain) != 2 {
		t.Fatal(len(chain), err)
	}
	s.mail = nil
	if e, ok, err := readEpoch(s.cfg, second.log.records[0]); !ok || err != nil || e.cfg.Epoch != 2 {
		t.Fatalf("the first record is not that of epoch 2: %v", err)
	}
	for _, kept := range []int{0, 1} {
		second.log.records = second.log.records[:kept]
		second.rows = second.rows.Crash(func(int) int { return 0 })
		second.start(false, chain)
		if told := len(second.host.Closings()); told != len(chain) {
			t.Fatalf("it can tell what ended %d epochs of %d", told, len(chain))
		}
	}
	if s.run(300); second.host.Halted() != message.ReasonNone || second.host.replica == nil {
		t.Fatalf("I9: %v, in epoch %d of %d", second.host.Halted(), second.host.cfg.Epoch, s.all[0].host.cfg.Epoch)
	}
	s.same(s.all[0], second)
}

// TestReturnIsComparedThroughACrash: a member comes back under a new key with the rows that
// it had, one of which was changed, and is killed before all are compared with what the
// group certifies. They still are (docs/internals/protocol/membership.md#recovery).
func TestReturnIsComparedThroughACrash(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.put("b")
	s.run(200)
	old := s.all[1]
	newcomer := s.replace(1, 11, s.client)
	old.cut = true
	var key, value []byte
	old.rows.Scan([]byte{engine.SpaceRows}, []byte{engine.SpaceRows + 1}, func(k, v []byte) bool {
		if bytes.HasPrefix(k, rowKey("")) && bytes.Equal(v, []byte("ab")) {
			key, value = bytes.Clone(k), bytes.Clone(v)
		}
		return true
	})
	old.rows.Set(key, []byte("XX"))
	old.rows.Commit(old.rows.Applied())
	if _, err := old.rows.Flush(); err != nil {
		t.Fatal(err)
	}
	newcomer.rows = old.rows
	chain := s.chain(s.all[0])
	newcomer.start(true, chain)
	newcomer.rows = newcomer.rows.Crash(func(int) int { return 0 })
	newcomer.start(false, chain)
	s.run(500)
	s.same(s.all[0], newcomer)
	if got, _ := newcomer.rows.Get(key); !bytes.Equal(got, value) {
		t.Errorf("it votes and answers with %q where %q is certified", got, value)
	}
	newcomer.start(false, chain) // and then not again
	if newcomer.host.state.Partial {
		t.Error("rows that were compared are fetched again")
	}
}

// TestExpiredIsDefinite: a request is told to have come too late for its session. A later
// batch has an earlier time; the request does not execute then [I3].
func TestExpiredIsDefinite(t *testing.T) {
	l := newLone(t)
	q := message.Request{Keyspace: []byte("space"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall-l.limits.Expiry))
	f, now := l.frame(q, "a"), l.wall
	l.wall = now + 900
	if p := l.ask(f); p.Status != message.Expired {
		t.Fatal(p.Status)
	}
	l.wall = now - 900
	if p := l.ask(f); p.Status != message.Expired {
		t.Errorf("first expired, then %v", p.Status)
	}
}

// TestLastWordOfASilentPrimary: a primary has one replica execute a slot by a commit that it
// keeps from the others, says that it executed the slot too, and falls silent. So f+1 are
// ahead of the others, which can never catch up in this view: they leave it [I9].
func TestLastWordOfASilentPrimary(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.run(300)
	liar, one, silent := s.all[0].signer.Public(), s.all[1].signer.Public(), false
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		switch {
		case x.from != liar:
			return false
		case silent:
			return true
		case x.to == one:
			return kind == message.KindPrePrepare
		}
		return kind != message.KindPrePrepare && kind != message.KindBatch
	}
	q := message.Request{Keyspace: []byte("space"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
	f := message.NewRequest(s.cfg, s.client, q, [][]byte{[]byte("b")}).Frame()
	ask := func() {
		for _, m := range s.all {
			m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
		}
	}
	ask()
	s.run(3)
	silent = true
	before := s.all[2].host.state.Seq
	if s.all[1].host.state.Seq != before+1 {
		t.Fatal("the attack did not get so far")
	}
	var w wire.Writer // a status without questions or claims
	w.U64(0)          // view
	w.Bool(true)      // active
	w.U64(0)          // stable
	w.U64(before + 1) // executed
	w.Raw(make([]byte, 32))
	w.U64(0)
	w.Bool(false)
	w.U64(before + 1)
	w.U16(0)
	word := wire.Encode(wire.Header{Kind: uint8(message.KindStatus), Cluster: s.cfg.Cluster, Group: s.cfg.Group}, w.B)
	for range 600 { // a minute
		for _, m := range s.all[2:] {
			m.round(func() { m.host.Receive(Source{Replica: 0}, word) })
		}
		ask()
		if s.run(10); s.all[2].host.state.Seq > before && s.all[3].host.state.Seq > before {
			return
		}
	}
	t.Error("I9: three correct replicas with good links, and nothing is executed")
}

// TestSuccessorsAreNotAccused: a replica that was off while two were replaced follows into the
// present epoch at once. What it held against one of them is not held against its successor [I6].
func TestSuccessorsAreNotAccused(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.run(200)
	witness := s.all[3]
	junk := (&message.Probe{}).Frame(s.cfg)
	for _, id := range []int{0, 2} {
		witness.host.accuse(message.Junk(id, junk))
	}
	witness.cut = true
	for id, key := range []byte{11, 12} {
		newcomer := s.replace(id, key, s.client)
		s.all[id].cut = true
		newcomer.start(true, s.chain(s.all[2]))
		s.run(200)
	}
	witness.cut = false
	s.put("b")
	s.run(500)
	held := witness.host.Report().Held
	if witness.host.cfg.Epoch != 2 || len(held) != 1 || held[0].Culprit != 2 {
		t.Fatalf("I6: in epoch %d it holds %v", witness.host.cfg.Epoch, held)
	}
}
