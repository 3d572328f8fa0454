package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Otherwise any client could make a replica send to all its peers.
func TestOnlyAReplicaIsAskedForALaterEpoch(t *testing.T) {
	for _, from := range []int{pbft.FromClient, 2} {
		m := newMember(t)
		out, later := &counted{member: m}, *m.cfg
		m.host.outbox = out
		later.Epoch++
		m.give(from, (&message.StateFetch{Seq: 1}).Frame(&later, 2))
		if asked := out.bytes > 0; asked == (from == pbft.FromClient) {
			t.Errorf("a frame from %d makes the replica send %d bytes to its peers", from, out.bytes)
		}
	}
}

// An idle group takes no further checkpoint from which the newcomer could serve the next one.
func TestNewcomerServesTheStateThatItHasFetched(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	newcomer := s.replace(1, 11, s.client)
	s.all[1].cut = true
	newcomer.start(true, s.chain(s.all[0]))
	s.run(200)
	if h := newcomer.host; h.Transfers().Installed != 1 || !h.Holds(h.Stable()) {
		t.Errorf("I9: after %d transfers, it holds the stable state: %t", h.Transfers().Installed, h.Holds(h.Stable()))
	}
}

// A replaced member that starts again has no consensus core, and must still run to say farewell.
func TestReplacedMemberRunsWithTentativeReplies(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.replace(1, 11, s.client)
	old := s.all[1]
	old.start(false, nil)
	old.host.o.Tentative, old.host.exec.Founded = true, protocol.Newest
	if s.run(100); old.host.Halted() != message.ReasonReplaced {
		t.Errorf("the replaced member has halted with %v", old.host.Halted())
	}
}
