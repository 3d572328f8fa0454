package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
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

// A member with a build of protocol 7 would hold a frame that it cannot decode against the coordinator's link.
func TestCoordinatorPassesSharedSignaturesOnlyAfterTheUpgrade(t *testing.T) {
	const coordinator, member = 8, 5
	for version, want := range map[int]int{protocol.V7: 0, protocol.V8: 1} {
		founding := rigFounding()
		founding.Policy.Protocol = version
		r := foundedRig(t, coordinator, founding)
		r.restart(r.source.Export())
		r.settle()
		client := rigSigners[clientID]
		q := message.NewRequest(r.cluster, client, message.Request{Keyspace: []byte("k"), Number: 1}, [][]byte{{1}}).Frame()
		wire.SignTogether([]*wire.Frame{q, wire.Encode(q.Header, nil)}, client.Sign)
		r.tell(clientID, 1, control.NewForward(client, keyOf(coordinator), q))
		got := len(sentTo[*control.Forward](r, member))
		r.expect(got == want, "protocol %d: a member has got the request %d times", version, got)
	}
}

// A member with a build of protocol 7 would hold it against the coordinator's link. Other control messages
// read the state, and a coordinator could repeat them to see later values.
func TestCoordinatorPassesOnlyTheQuestionForClocksAndOnlyAfterTheUpgrade(t *testing.T) {
	const coordinator, member = 8, 5
	for _, c := range []struct {
		version  int
		question control.Message
		want     int
	}{{protocol.V7, &control.GetVitals{}, 0}, {protocol.V8, &control.GetVitals{}, 1}, {protocol.V8, &control.GetLocks{}, 0}} {
		founding := rigFounding()
		founding.Policy.Protocol = c.version
		r := foundedRig(t, coordinator, founding)
		r.restart(r.source.Export())
		r.settle()
		question := control.Packet{Group: 1, Nonce: 1, Body: c.question}.Frame(r.cluster.Cluster)
		r.tell(clientID, 1, control.NewForward(rigSigners[clientID], keyOf(coordinator), question))
		got := len(sentTo[*control.Forward](r, member))
		r.expect(got == c.want, "protocol %d: a member has got a %T %d times", c.version, c.question, got)
	}
}
