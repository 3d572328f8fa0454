package conn

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/transport"
)

// ended is what would end the first epoch of a genesis: a checkpoint with the given
// mark, signed in the names of replicas 0, 1, … by the given keys.
func ended(cfg *message.Config, next *placement.Configuration, mark wire.Digest, keys ...int) *message.Closing {
	var body, certificate, closing wire.Writer
	body.U64(9) // slot
	body.I64(9) // time
	body.Raw(make([]byte, 32))
	body.Raw(mark[:])
	certificate.U16(uint16(len(keys)))
	for id, key := range keys {
		h := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: cfg.Cluster, Author: uint16(id)}
		certificate.Bytes(wire.EncodeSigned(h, body.B, auth.NewSigner(testKey(key)).Sign).Raw())
	}
	closing.Bytes(next.Encode())
	closing.Bytes(certificate.B)
	r := wire.NewReader(closing.B)
	return message.DecodeClosing(&r)
}

// One replica, and whoever holds keys of its own making, cannot lead a client to
// other members [I11].
func TestForgedEpochs(t *testing.T) {
	g := testGenesis(4)
	cfg, err := g.Config()
	if err != nil {
		t.Fatal(err)
	}
	first, err := g.First()
	if err != nil {
		t.Fatal(err)
	}
	next := first.Replace(1, placement.Node{Key: auth.NewSigner(testKey(11)).Public(), Address: "evil:7400"})
	whole := &placement.Configuration{Epoch: 1, Previous: first.Digest()}
	for i := range 4 {
		whole.Nodes = append(whole.Nodes, placement.Node{Key: auth.NewSigner(testKey(20 + i)).Public()})
	}
	later, smaller := *next, *next
	later.Epoch, smaller.Nodes = 2, next.Nodes[:2]
	for name, x := range map[string]*message.Closing{
		"":                                   ended(cfg, next, next.Digest(), 0, 1, 2),
		"by two members":                     ended(cfg, next, next.Digest(), 0, 1),
		"by two members and the new one":     ended(cfg, next, next.Digest(), 0, 11, 2),
		"by one in the names of all":         ended(cfg, next, next.Digest(), 1, 1, 1),
		"by the members that it brings":      ended(cfg, whole, whole.Digest(), 20, 21, 22),
		"an ordinary checkpoint":             ended(cfg, next, wire.Digest{}, 0, 1, 2),
		"the end with another configuration": ended(cfg, whole, next.Digest(), 0, 1, 2),
		"an epoch left out":                  ended(cfg, &later, later.Digest(), 0, 1, 2),
		"two members fewer":                  ended(cfg, &smaller, smaller.Digest(), 0, 1, 2),
	} {
		m := directory.Epoch{Config: cfg, Members: first}.After(0, []*message.Closing{x})
		if followed := m.Config != cfg; followed != (name == "") {
			t.Errorf("I11: %q: epoch %d", name, m.Members.Epoch)
		}
	}
}

// TestAnswersOfAnEpochThatIsOver: a member lies, and is replaced; its lie comes in one round
// with what ended its epoch. It must not be counted with what another member says in the
// next: f liars of each epoch would be believed together (docs/internals/protocol/normal-case.md).
func TestAnswersOfAnEpochThatIsOver(t *testing.T) {
	g := testGenesis(4)
	linked := make(chan *transport.Link, 1)
	for id := range 4 {
		identity, err := transport.NewIdentity(testKey(id))
		if err != nil {
			t.Fatal(err)
		}
		opened := func(l *transport.Link) {
			if id == 2 {
				linked <- l
			}
		}
		server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: identity, Inbox: transport.NewInbox(0), Opened: opened,
			Allow: func(transport.Key) bool { return true }, Closed: func(*transport.Link) {}, Drained: func(*transport.Link) {}, Event: func(transport.Event) {}})
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		g.Nodes[id].Address = server.Addr().String()
	}
	s, err := Open(testOptions(t, g))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Router.Close()
	liar := <-linked
	s.Router.once.Do(func() { close(s.Router.stop) }) // the test takes the place of the client's loop
	<-s.Router.done
	l, cfg := newLoop(s), s.Members().Config
	sess := newSession()
	l.core, s.Router.loops = session.NewClient(cfg, session.ClientDefaults(), s.Router.Signer, s.Name, sess), []*loop{l}
	first := s.Members().Placement
	next := first.Replace(2, placement.Node{Key: auth.NewSigner(testKey(12)).Public(), Address: "127.0.0.1:1"})
	lie := &message.Reply{Session: sess, Number: 1, Seq: 77, Status: message.Done, Digest: wire.Digest{1}}
	liar.Send(lie.Frame(cfg, 2).Raw())
	liar.Send((&message.Epochs{Closings: []*message.Closing{ended(cfg, next, next.Digest(), 0, 1, 2)}}).Frame(cfg).Raw())
	var received []transport.Received
	for len(received) < 2 {
		<-s.Router.inbox.Ready()
		received = s.Router.inbox.Drain(received, perRound)
	}
	if s.Router.dispatch(received[:1]); len(l.replies) != 1 {
		t.Fatal("the reply did not reach its session")
	}
	s.Router.dispatch(received[1:])
	if replies := l.replies; s.Members().Config.Epoch != 1 || len(replies) > 0 {
		t.Errorf("in epoch %d %d answers of members before count", s.Members().Config.Epoch, len(replies))
	}
}
