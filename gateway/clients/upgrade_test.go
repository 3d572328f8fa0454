package clients

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// TestEtcdClientCrossesAnUpgrade enables the newest protocol, which ends every login, while etcd's client
// writes, watches, renews a lease and compacts as Kubernetes does. None of its calls may fail.
func TestEtcdClientCrossesAnUpgrade(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cluster := testcluster.Create(t, testcluster.PreviousGenesis(4))
	testcluster.Attach(t, cluster.Dir).StartAll(binary)
	tagma := commands(t, cluster.Dir).Stdin("root\nroot\n")
	tagma.Output("status", "--wait")
	tagma.Output("user", "add", "root")
	tagma.Output("user", "grant-role", "root", "root")
	tagma.Output("auth", "enable")
	address, _ := startGateway(t, cluster.Dir, "--timeout", "1m")
	root := connectWith(t, clientv3.Config{Endpoints: []string{address}, Username: "root", Password: "root"})
	lease, err := root.Grant(ctx, 15)
	check(t, err)
	renewals, err := root.KeepAlive(ctx, lease.ID)
	check(t, err)
	events := root.Watch(ctx, "pod", clientv3.WithCreatedNotify())
	<-events

	var rounds atomic.Int64
	var writer sync.WaitGroup
	writing, stop := context.WithCancel(ctx)
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for ; writing.Err() == nil; rounds.Add(1) {
			if err := writeWatchAndCompact(ctx, root, lease.ID, events, rounds.Load()); err != nil {
				t.Errorf("round %d: %v", rounds.Load(), err)
				return
			}
		}
	})
	progress := func() {
		want := rounds.Load() + 5
		testcluster.Until(t, "five more rounds", func() bool { return rounds.Load() >= want || t.Failed() })
	}
	progress()
	tagma.Output("upgrade", "--yes")
	progress()
	for range len(renewals) + 1 {
		if <-renewals == nil {
			t.Fatal("the keep-alives have ended")
		}
	}
}

// writeWatchAndCompact claims each compaction by the version of a key, which is the number of earlier rounds.
func writeWatchAndCompact(ctx context.Context, c *clientv3.Client, lease clientv3.LeaseID, events clientv3.WatchChan, round int64) error {
	const compactKey = "compact_rev_key"
	put, err := c.Put(ctx, "pod", fmt.Sprint(round), clientv3.WithLease(lease))
	if err != nil {
		return fmt.Errorf("put: %w", err)
	}
	revision := put.Header.Revision
	if r := <-events; len(r.Events) != 1 || r.Events[0].Kv.ModRevision != revision {
		return fmt.Errorf("the watcher gets %v and %v for revision %d", r.Events, r.Err(), revision)
	}
	claim, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version(compactKey), "=", round)).Then(clientv3.OpPut(compactKey, fmt.Sprint(revision))).Commit()
	if err != nil || !claim.Succeeded {
		return fmt.Errorf("the claim of the compaction gives %v and %v", claim, err)
	}
	if _, err := c.Compact(ctx, revision); err != nil {
		return fmt.Errorf("compact: %w", err)
	}
	_, err = c.Get(ctx, "pod")
	return err
}
