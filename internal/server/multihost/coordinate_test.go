package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A peer announces a large request of a client, while bytes keep coming from node 8.
func TestCoordinatorsBytesCountForItsClientsOnly(t *testing.T) {
	for _, coordinator := range []int{8, 9} {
		r := runningRig(t, 5)
		cfg, client := r.Replica(1).Config, keyOf(clientID)
		q := message.NewRequest(cfg, rigSigners[clientID], message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{1}})
		r.tell(coordinator, 1, control.NewForward(rigSigners[clientID], keyOf(coordinator), q.Frame()))
		var have wire.Writer
		have.Bool(false)
		have.Bool(false)
		have.U16(1)
		have.Raw(make([]byte, len(wire.Digest{})))
		have.U32(500_000)
		have.Raw(client[:])
		r.deliver(6, wire.Encode(wire.Header{Kind: uint8(message.KindHave), Cluster: cfg.Cluster, Group: 1, Epoch: cfg.Epoch, Author: 2}, have.B))
		for took := range message.Ticks(200) {
			r.round(func() { r.Arriving(keyOf(8), 2+took) })
		}
		fetched := slices.ContainsFunc(r.sent, func(x sentFrame) bool { return message.Kind(x.Kind) == message.KindFetch })
		r.expect(fetched == (coordinator != 8), "through node %d: fetched within 2 s: %t", coordinator, fetched)
	}
}

// Without the final reply, a client that gets too few tentative ones would have to retransmit.
func TestCoordinatorGetsTheFinalReplyToo(t *testing.T) {
	const coordinator = 8
	r := runningRig(t, 5)
	r.o.Forwarded = func(auth.PublicKey, *wire.Frame) {} // the test answers in the host's place
	cfg := r.Replica(1).Config
	q := message.NewRequest(cfg, rigSigners[clientID], message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{1}})
	r.tell(coordinator, 1, control.NewForward(rigSigners[clientID], keyOf(coordinator), q.Frame()))
	r.sent = nil
	for _, status := range []message.ReplyStatus{message.Tentative, message.Done, message.Done} {
		reply := message.Reply{Number: q.Number, Seq: 1, Status: status}
		r.o.Driver.Reply(keyOf(clientID), reply.Frame(cfg, 1))
	}
	answers := len(sentTo[*control.SignedAnswer](r, coordinator))
	r.expect(answers == 2, "the coordinator got %d answers, want the tentative and the first final one", answers)
}

func TestCoordinatorPassesSharedSignatures(t *testing.T) {
	const coordinator, member = 8, 5
	r := foundedRig(t, coordinator, rigFounding())
	r.restart(r.source.Export())
	r.settle()
	client := rigSigners[clientID]
	q := message.NewRequest(r.cluster, client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{1}}).Frame()
	wire.SignTogether([]*wire.Frame{q, wire.Encode(q.Header, nil)}, client.Sign)
	r.tell(clientID, 1, control.NewForward(client, keyOf(coordinator), q))
	got := len(sentTo[*control.Forward](r, member))
	r.expect(got == 1, "a member has got the request %d times", got)
}

// Other control messages read the state, and a coordinator could repeat them to see later values.
func TestCoordinatorPassesOnlyTheQuestionForClocks(t *testing.T) {
	const coordinator, member = 8, 5
	for _, c := range []struct {
		question control.Message
		want     int
	}{{&control.GetVitals{}, 1}, {&control.GetLocks{}, 0}} {
		r := foundedRig(t, coordinator, rigFounding())
		r.restart(r.source.Export())
		r.settle()
		question := control.Packet{Group: 1, Nonce: 1, Body: c.question}.Frame(r.cluster.Cluster)
		r.tell(clientID, 1, control.NewForward(rigSigners[clientID], keyOf(coordinator), question))
		got := len(sentTo[*control.Forward](r, member))
		r.expect(got == c.want, "a member has got a %T %d times", c.question, got)
	}
}
