package doctor

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

// copyLate copies bytes after a delay, and then closes the receiver.
func copyLate(to io.WriteCloser, from io.Reader, delay time.Duration) {
	type chunk struct {
		bytes []byte
		due   time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		for c := range chunks {
			<-time.After(time.Until(c.due))
			_, _ = to.Write(c.bytes) // the other direction notices a failure
		}
		_ = to.Close()
	}()
	defer close(chunks)
	for {
		buffer := make([]byte, 4096)
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{buffer[:n], time.Now().Add(delay)}
	}
}

// delayingProxy returns an address that leads to target, with a delay for each direction.
func delayingProxy(t *testing.T, target string, there, back time.Duration) string {
	listener, err := net.Listen("tcp", testport.Address(t))
	check(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			if far, err := net.Dial("tcp", target); err != nil {
				_ = near.Close()
			} else {
				go copyLate(far, near, there)
				go copyLate(near, far, back)
			}
		}
	}()
	return listener.Addr().String()
}

// Whatever the other nodes send to node 3 arrives later than the time bound allows. It then votes late.
func TestReplicaBehindASlowLinkIsNotToldToFixItsClock(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	g := testcluster.Genesis(4)
	g.Settings = map[string]string{"view-timeout": "30s"}
	c := testcluster.Create(t, g)
	delay := time.Duration(message.Defaults().TimeBound+100) * time.Millisecond
	addresses := [2]map[int]string{{3: delayingProxy(t, g.Nodes[3].Address, delay, 0)}, {}} // for the others, and for node 3
	for id := range 3 {
		addresses[1][id] = delayingProxy(t, g.Nodes[id].Address, 0, delay)
	}
	for id := range 4 {
		c.Start(id, node.Options{Addresses: addresses[id/3]})
	}
	conn := testcluster.Admin(t, c.Options)
	testcluster.Await(t, func() error { // until it has joined
		s, _, err := conn.View(t.Context())
		check(t, err)
		if r := health.Survey(t.Context(), conn, s, client.DefaultTimeout).Groups[0].Replicas[3]; r.Verdict != health.Slow || !strings.Contains(r.Reason, "operations in time") {
			return fmt.Errorf("node 3 is %s: %s", r.Verdict, r.Reason)
		}
		return nil
	})

	// An operator whose own link to node 0 is slow. The survey must wait for that connection.
	s, _, err := conn.View(t.Context())
	check(t, err)
	c.Options.Addresses = map[int]string{0: delayingProxy(t, g.Nodes[0].Address, 0, delay), 3: testport.Address(t)}
	far := testcluster.Admin(t, c.Options)
	if r := health.Survey(t.Context(), far, s, time.Minute).Groups[0].Replicas[0]; r.Reason == "no connection" {
		t.Errorf("node 0 is %s before the first attempt to connect has ended", r.Verdict)
	}
}

func TestEvidenceIsGatheredBehindASlowLink(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	g := testcluster.Genesis(1)
	c := testcluster.Create(t, g)
	c.Start(0, node.Options{})
	s, err := testcluster.Admin(t, c.Options).Directory(t.Context())
	check(t, err)
	c.Options.Addresses = map[int]string{0: delayingProxy(t, g.Nodes[0].Address, 0, 1100*time.Millisecond)}
	if e := health.GatherEvidence(t.Context(), testcluster.Admin(t, c.Options), s, time.Minute); e.Answered != 1 {
		t.Errorf("%d of %d replicas answer", e.Answered, e.Asked)
	}
}
