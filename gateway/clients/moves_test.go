package clients

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// TestMoveUnderEtcdClients moves the keyspace away and back ROUND_TRIPS times. Every call
// has a deadline of CALL_SECONDS, which is also the TTL of a lease that is kept alive.
// `make scale-out` sets it to 5; the default allows for a machine that runs other tests.
// The keyspace then takes part in transactions with another group.
func TestMoveUnderEtcdClients(t *testing.T) {
	dir, seconds := filepath.Join(t.TempDir(), "demo"), amount("CALL_SECONDS", 60)
	startTagmaIn(t, dir, "--nodes", "5", "--group-size", "4", "--set", "rebalance=off")
	address, _ := startGateway(t, dir, "--timeout", "1m")
	deadline := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(seconds)*time.Second)
		defer cancel()
		err := invoke(ctx, method, request, reply, conn, o...)
		if err != nil {
			t.Errorf("%s: %v", method, err) // even if the client would retry it
		}
		return err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(deadline)}})
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	lease, err := c.Grant(t.Context(), int64(seconds))
	check(t, err)
	_, err = c.KeepAlive(t.Context(), lease.ID)
	check(t, err)
	first, err := c.Put(t.Context(), "leased", "", clientv3.WithLease(lease.ID))
	check(t, err)
	watching, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	events := c.Watch(watching, "", clientv3.WithPrefix(), clientv3.WithRev(first.Header.Revision))

	moved := make(chan error, 1)
	go func() { moved <- moveAwayAndBack(t, dir, amount("ROUND_TRIPS", 1)) }()
	for n := 0; len(moved) == 0 && !t.Failed(); n++ {
		checkHistory(t, slices.Repeat([]*clientv3.Client{c}, historyCallers), n)
	}
	check(t, <-moved)

	last, err := c.Get(t.Context(), "leased")
	if check(t, err); last.Count != 1 {
		t.Fatal("the lease expired although it was kept alive")
	}
	for seen := first.Header.Revision - 1; seen < last.Header.Revision; {
		response, open := <-events
		if check(t, response.Err()); !open {
			t.Fatalf("the watch ended at revision %d of %d", seen, last.Header.Revision)
		}
		for i, e := range response.Events {
			if at := e.Kv.ModRevision; at != seen+1 && (at != seen || i == 0) {
				t.Fatalf("the watch went from revision %d to %d", seen, at)
			}
			seen = e.Kv.ModRevision
		}
	}
	t.Logf("%d revisions", last.Header.Revision)
	t.Run("transactions across groups", func(t *testing.T) { checkTransactions(t, dir, open(t, address)) })
}

func moveAwayAndBack(t *testing.T, dir string, times int) error {
	ctx := t.Context()
	conn, err := admin.Open(client.Options{Dir: dir, Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer conn.Close()
	s, err := conn.Directory(ctx)
	if err != nil {
		return err
	}
	home := s.Owner([]byte(client.DefaultKeyspace)).ID
	for _, target := range slices.Repeat([]uint64{(home + 1) % s.Head.NextGroup, home}, times) {
		if err := commands(t, dir).Run("keyspace", "move", client.DefaultKeyspace, fmt.Sprint(target), "--wait").Err(); err != nil {
			return err
		}
		if s, err = conn.Directory(ctx); err != nil || s.Owner([]byte(client.DefaultKeyspace)).ID != target {
			return errors.Join(fmt.Errorf("the keyspace is not in group %d", target), err)
		}
	}
	return nil
}
