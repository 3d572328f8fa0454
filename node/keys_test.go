package node

import (
	"crypto/ed25519"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// One replica speaks of a far epoch all the time. A client that only writes asks the
// others too, and hears of the true one [I9].
func TestLiarOfAFarEpoch(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	operator := newKey(t)
	c := newCluster(t, 4, func(g *client.Genesis) {
		g.Operators = []string{fmt.Sprintf("%x", []byte(operator.Public().(ed25519.PublicKey)))}
	})
	c.start(0, 1, 2) // a quorum
	cfg, err := c.genesis.Config()
	if err != nil {
		t.Fatal(err)
	}
	key, err := client.ReadKey(filepath.Join(c.dirs[3], fileKey))
	if err != nil {
		t.Fatal(err)
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		t.Fatal(err)
	}
	far := wire.Encode(wire.Header{Kind: uint8(message.KindReply), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: 1 << 40, Author: 3}, nil).Raw()
	connected := make(chan struct{}, 100)
	server, err := transport.Serve(transport.ServerOptions{Listen: c.genesis.Nodes[3].Address, Identity: identity, Inbox: transport.NewInbox(0),
		Allow: func(k transport.Key) bool { return k == transport.Key(auth.NewSigner(c.key).Public()) },
		Opened: func(l *transport.Link) {
			go func() {
				ticker := time.NewTicker(time.Millisecond)
				defer ticker.Stop()
				connected <- struct{}{}
				for l.Send(far) {
					<-ticker.C
				}
			}()
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	writer, err := client.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: time.Minute}) // in epoch 0, and stays open
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	<-connected
	if _, _, err := writer.Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte("0")}); err != nil {
		t.Fatal(err)
	}
	a := c.app(string(pbft.ClusterKeyspace))
	m := a.ControlPlane().Members()
	n := m.Nodes[0]
	n.Zone = "elsewhere"
	if err := a.ControlPlane().Change(t.Context(), m.Replace(0, n), auth.NewSigner(operator), nil); err != nil {
		t.Fatal(err)
	}
	if _, _, err := writer.Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte("1")}); err != nil {
		t.Fatalf("I9: %v", err)
	}
}

// Who was a member is let in and told what has changed, but with few of its keys: each has
// connections and queues of its own [I7].
func TestFewFormerKeys(t *testing.T) {
	n := &peers{inbox: transport.NewInbox(0), known: map[int][]transport.Key{}}
	members := make([]auth.PublicKey, 4)
	for i := range members {
		members[i][0] = byte(i)
	}
	for epoch := range byte(10) {
		members[3][1] = epoch
		n.admit(members)
		n.admit(members) // again, as after a restart
	}
	for epoch := range byte(10) {
		if got, want := n.allow(transport.Key{3, epoch}), epoch >= 10-formerKeys; got != want {
			t.Errorf("the key of epoch %d is let in: %v", epoch, got)
		}
	}
	for id := range byte(3) {
		if !n.allow(transport.Key{id}) {
			t.Errorf("member %d is not let in", id)
		}
	}
}

func TestOnlyOperatorsConnectThroughATemporaryKey(t *testing.T) {
	n, operator := &peers{}, auth.PublicKey{1}
	n.listed.dir = &directory.Snapshot{Head: &directory.Head{Operators: []directory.Operator{{Key: operator}}}}
	if may := n.serverOptions().MayDelegate; !may(operator) || may(auth.PublicKey{2}) {
		t.Errorf("the operator may delegate: %v; another key may: %v", may(operator), may(auth.PublicKey{2}))
	}
}
