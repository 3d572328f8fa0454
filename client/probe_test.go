package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/transport"
)

func TestProbeEndsWhenAReplicaDisconnects(t *testing.T) {
	cluster := testcluster.Create(t, testcluster.Genesis(1))
	identity, err := transport.NewIdentity(cluster.Key("node-0"))
	if err != nil {
		t.Fatal(err)
	}
	probed, markProbed := context.WithCancel(t.Context())
	inbox := transport.NewInbox(0)
	inbox.OnArrival(markProbed)
	server, err := transport.Serve(transport.ServerOptions{Listen: cluster.Genesis.Nodes[0].Address, Identity: identity, Inbox: inbox,
		Allow: func(transport.Key) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(probed, func() { _ = server.Close() })

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for c := open(t, cluster, time.Minute); probed.Err() == nil && ctx.Err() == nil; {
		c.Probe(ctx)
	}
	if ctx.Err() != nil {
		t.Fatal("the probe waited until its deadline")
	}
}
