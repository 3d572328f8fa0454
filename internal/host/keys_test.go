package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// renewing is a squad whose members may renew their keys.
func renewing(t *testing.T) *squad {
	s := newSquad(t)
	s.renewal = true
	for _, m := range s.all {
		m.start(false, nil)
	}
	s.run(20)
	return s
}

// renew has replica id get a key, as by signs it and owner confirms, and reports
// whether it has it then.
func (s *squad) renew(id int, key auth.PublicKey, by, owner auth.Signer) bool {
	next := s.all[0].conf.Replace(id, placement.Node{Key: key})
	s.ask(pbft.ClusterKeyspace, placement.Sign(s.cfg.Cluster, next, by, owner), by)
	s.run(50)
	return s.all[0].conf.Nodes[id].Key == key
}

// A liar sees the key that another member asks for, or that of a client, and wants it in
// its own place: that member could never renew its key, that client would be taken for a
// replica [I9].
func TestNobodyTakesAKeyOfAnother(t *testing.T) {
	s := renewing(t)
	wanted := seeded(30)
	s.all[2].cut = true
	for _, owner := range []auth.Signer{nil, seeded(3), seeded(31)} {
		if s.renew(2, wanted.Public(), seeded(3), owner) {
			t.Fatal("a member has a key that it does not hold")
		}
	}
	if !s.renew(1, wanted.Public(), seeded(2), wanted) {
		t.Fatal("I9: who holds the key does not get it")
	}
}

// One client speaks of other epochs all the time: another still hears what ended its own [I9].
func TestEachClientIsToldOfEpochs(t *testing.T) {
	s := renewing(t)
	s.all[2].cut = true
	if !s.renew(2, seeded(30).Public(), seeded(3), seeded(30)) {
		t.Fatal("no new epoch")
	}
	told, other := 0, Source{Replica: pbft.FromClient, Client: seeded(101).Public()}
	s.lost = func(x letter) bool {
		if x.to == s.client.Public() && message.Kind(x.frame.Kind) == message.KindEpochs {
			told++
		}
		return false
	}
	late, far := (&message.Probe{}).Frame(s.cfg), *s.cfg
	far.Epoch = 1 << 40
	for range 20 {
		for _, m := range s.all {
			if m.cut {
				continue
			}
			m.round(func() {
				for range 10 {
					m.host.Receive(other, (&message.Probe{}).Frame(&far))
					m.host.Receive(other, late)
				}
				m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, late)
			})
		}
		s.run(1)
	}
	if told < 20 {
		t.Fatalf("I9: told %d times in 20 ticks of the new epoch", told)
	}
}

// bulk adds up what clients are sent.
type bulk struct {
	*member
	bytes int
}

func (b *bulk) ToClient(_ auth.PublicKey, f *wire.Frame) { b.bytes += len(f.Raw()) }

// One key says a short word of an old epoch in each tick: it is told what ended that, and yet
// does not take the whole of a replica's uplink [I7].
func TestOldEpochsAreNoLever(t *testing.T) {
	m := newMember(t)
	out := &bulk{member: m}
	m.host.outbox = out
	closing := &message.Closing{Next: make([]byte, 2<<10)} // four members, one of them hostile
	for epoch := range uint64(tellSize) {
		m.host.o.Store.Set(closingKey(m.cfg.Group, epoch+1), encodeClosing(closing))
	}
	later := *m.cfg
	later.Epoch = tellSize + 1
	first := *m.cfg
	m.cfg, *m.host.cfg = &first, later // the host shares its configuration with the replica
	old := (&message.Probe{}).Frame(m.cfg)
	for i := range 100 { // a second
		m.host.Begin(message.Ticks(i+2), 1000)
		m.host.Receive(Source{Replica: 3}, old) // a member may be a client too
		m.host.End()
	}
	if out.bytes == 0 || out.bytes > 16<<20 {
		t.Fatalf("%d MB were sent in a second for %d bytes", out.bytes/1_000_000, 100*len(old.Raw()))
	}
}

// A fleet that shares a key hears of a new epoch at once, and a key that goes on asking gets only its rate [I9].
func TestFleetWithOneKeyIsToldOfAnEpoch(t *testing.T) {
	s := renewing(t)
	s.all[2].cut = true
	if !s.renew(2, seeded(30).Public(), seeded(3), seeded(30)) {
		t.Fatal("no new epoch")
	}
	fleet, late := Source{Replica: pbft.FromClient, Client: seeded(101).Public()}, (&message.Probe{}).Frame(s.cfg)
	told, cost := 0, 0
	s.lost = func(x letter) bool {
		if x.to == fleet.Client && message.Kind(x.frame.Kind) == message.KindEpochs {
			told, cost = told+1, cost+noticeCost+len(x.frame.Raw())
		}
		return false
	}
	m := s.all[0]
	askAll := func() {
		m.round(func() {
			for range 1000 {
				m.host.Receive(fleet, late)
			}
		})
		s.run(1)
	}
	began := m.host.now
	askAll()
	if told != 1000 {
		t.Errorf("%d of 1000 hosts are told", told)
	}
	for range 10 {
		askAll()
	}
	if most := clientNotices.Burst + int64(m.host.now-began+1)*clientNotices.Rate; int64(cost) > most {
		t.Errorf("%d answers have cost %d bytes, want at most %d", told, cost, most)
	}
}
