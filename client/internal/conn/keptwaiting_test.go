package conn

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/transport"
)

func TestClientWaitsForMembersThatAreBusy(t *testing.T) {
	cfg, err := testGenesis(4).Config()
	if err != nil {
		t.Fatal(err)
	}
	const down, full, busy, overloaded = transport.Unreachable, transport.AtCapacity, transport.TooManyConnections, transport.Overloaded
	for failures, want := range map[[4]transport.Kind]bool{
		{down, down, down, down}:       true,
		{busy, down, down, down}:       true, // one member may lie
		{full, full, down, down}:       false,
		{busy, overloaded, down, down}: false,
	} {
		m := &Members{Config: cfg}
		for _, kind := range failures {
			p := &Peer{Link: new(transport.Link)}
			p.failure.Store(&linkFailure{kind: kind})
			m.Peers = append(m.Peers, p)
		}
		if _, settled := m.connected(); settled != want {
			t.Errorf("with the failures %v, settled is %t", failures, settled)
		}
	}
}

func TestSilentMemberCountsAsBusyForLessThanTheDefaultTimeout(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	id, err := transport.NewIdentity(testKey(0))
	if err != nil {
		t.Fatal(err)
	}
	link := transport.Dial(transport.DialOptions{Address: listener.Addr().String(), Want: id.Key(), Identity: id, Inbox: transport.NewInbox(0)})
	defer link.Close()
	silent, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	if _, err := silent.Read(make([]byte, 1)); err != nil { // of the hello
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		for age, want := range map[time.Duration]bool{3 * time.Second: true, 4 * time.Second: false} {
			p := &Peer{Link: link, dialed: sshagent.Now().Add(-age), stalls: new(stalls)}
			if got := p.keptWaiting(); got != want && link.Handshaking() { // else a stalled machine has let it time out
				t.Errorf("after %v, keptWaiting is %t", age, got)
			}
		}
	})
}

func connectedLink(t *testing.T) *transport.Link {
	t.Helper()
	id, err := transport.NewIdentity(testKey(0))
	if err != nil {
		t.Fatal(err)
	}
	server, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: id, Inbox: transport.NewInbox(0), Allow: func(transport.Key) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	up := make(chan struct{}, 1)
	link := transport.Dial(transport.DialOptions{Address: server.Addr().String(), Want: id.Key(), Identity: id, Inbox: transport.NewInbox(0), Up: func(*transport.Link) { tell(up) }})
	t.Cleanup(link.Close)
	<-up
	return link
}

func TestNewcomerWithAQuorumWaitsOnlyIfItLacksCPUTime(t *testing.T) {
	cfg, err := testGenesis(4).Config()
	if err != nil {
		t.Fatal(err)
	}
	up := &Peer{Link: connectedLink(t)}
	synctest.Test(t, func(t *testing.T) {
		last := &Peer{Link: new(transport.Link), dialed: sshagent.Now(), stalls: &stalls{past: time.Second}, stalled: time.Second}
		m := &Members{Config: cfg, Peers: []*Peer{up, up, up, last}}
		expect := func(when string, want bool) {
			t.Helper()
			if _, settled := m.connected(); settled != want {
				t.Errorf("%s, settled is %t", when, settled)
			}
		}
		expect("without a stall since the dial", true)
		<-time.After(time.Second)
		last.stalls.past += time.Second
		expect("after a stall", false)
		m.serving.Store(true)
		expect("for a client that is served", true)
		m.serving.Store(false)
		<-time.After(2 * settleTime)
		expect("once the link is overdue", true)
	})
}

func TestClientThatIsServedDoesNotWait(t *testing.T) {
	g := testGenesis(4)
	cfg, err := g.Config()
	if err != nil {
		t.Fatal(err)
	}
	link := connectedLink(t)
	m := &Members{Config: cfg, Peers: []*Peer{{Link: link}}}
	for range 3 {
		p := &Peer{Link: new(transport.Link)}
		p.failure.Store(&linkFailure{kind: transport.AtCapacity})
		m.Peers = append(m.Peers, p)
	}
	expect := func(when string, want bool) {
		t.Helper()
		if _, settled := m.connected(); settled != want {
			t.Errorf("%s, settled is %t", when, settled)
		}
	}
	expect("for a newcomer", false)
	m.serving.Store(true)
	expect("for a client that is served", true)
	link.Close()
	expect("once it has lost its last link", false)
}

func TestClientIsStillServedAfterAChangeOfMembers(t *testing.T) {
	l := testLoop(t)
	l.m.serving.Store(true)
	next, cfg := *l.r.table.Group(0), *l.m.Config
	next.Epoch = &directory.Epoch{Config: &cfg, Members: next.Members}
	if m := l.r.membersOf(&next); m == l.m || !m.serving.Load() {
		t.Error("the client would wait for the new members like a newcomer")
	}
}

func TestQuestionsForEpochsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testLoop(t)
		ask := func(ticks int) (questions int) {
			for range ticks {
				before := l.m.askAt
				if l.r.askEpochs(l.m); l.m.askAt != before {
					questions++
				}
				<-time.After(Tick)
			}
			return questions
		}
		if got := ask(500); got != 8 { // after pauses of 0.1, 0.2, 0.4, 0.8 and then 1 s
			t.Errorf("a client that waits for 5 s asks %d times", got)
		}
		if <-time.After(time.Minute); ask(15) != 2 {
			t.Error("the pause stays long after a quiet time")
		}
	})
}
