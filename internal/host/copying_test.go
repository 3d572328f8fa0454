package host

import (
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The pages of a move queue ahead of proposals on the primary's link, which is no reason to replace it [I9].
func TestCopyingGroupKeepsAPrimaryWithLateProposals(t *testing.T) {
	const delay = 15 // ticks
	for _, copying := range []bool{true, false} {
		s := newSquadAt(t, 4, protocol.Newest)
		s.put("first")
		if copying {
			for _, m := range s.all {
				m.host.exec.Control().Status.Phase = directory.Receiving
			}
		}
		held, released := map[message.Ticks][]letter{}, map[letter]bool{}
		s.lost = func(x letter) bool {
			late := x.from == s.cfg.Members[0] && message.Kind(x.frame.Kind) == message.KindPrePrepare && !released[x]
			if late {
				held[s.now+delay] = append(held[s.now+delay], x)
			}
			return late
		}
		for tick := 0; tick < 400 && s.all[1].host.replica.View() == 0; tick++ {
			if tick%10 == 0 {
				s.submitToAll(uint64(1000 + tick))
			}
			for _, x := range held[s.now] {
				s.mail, released[x] = append(s.mail, x), true
			}
			s.run(1)
		}
		if view := s.all[1].host.replica.View(); (view == 0) != copying {
			t.Errorf("I9: copying is %t, and the view is %d", copying, view)
		}
	}
}

// submitToAll sends a request of a new session, and does not wait for it.
func (s *squad) submitToAll(session uint64) {
	q := message.Request{Keyspace: []byte("space"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
	binary.BigEndian.PutUint64(q.Session[8:], session)
	f := message.NewRequest(s.cfg, s.client, q, [][]byte{[]byte("x")}).Frame()
	for _, m := range s.all {
		m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
	}
}
