package gateway

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// A replica allows a client key at least 1 MiB for its subscriptions.
func TestTableWatchesLeaveSubscriptionsForOthers(t *testing.T) {
	w := startWatched(t, Options{})
	const shards, watches, subscribed = 16, 17, 256
	c, prefix := w.g.o.Client, []byte(strings.Repeat("k", 1000))
	table, err := c.CreateTable(w.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: shards}})
	must(t, err)
	ctx, cancel := context.WithCancel(w.ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watch := func() {
		revisions := table.Watch(ctx, kv.Prefix(prefix), client.TableWatchOptions{})
		watching.Go(func() {
			for r, err := range revisions {
				if err != nil || len(r.Events) != 1 {
					t.Errorf("a watch gets %d events, %v", len(r.Events), err)
				}
				break
			}
		})
	}
	finish := func() {
		_, _, err := table.Put(ctx, kv.Put{Key: prefix})
		must(t, err)
		watching.Wait()
	}
	for range watches {
		watch()
	}
	testcluster.Until(t, "the surplus shards to poll", func() bool {
		s := c.WatchStats()
		return s.Subscriptions == subscribed && s.Polling == shards*watches-subscribed
	})
	w.stream(ctx).create(prefixWatch("other"))
	w.awaitMetric("tagma_subscriptions", subscribed+1, w.nodes[0])
	if bytes := w.metric("tagma_subscription_bytes", w.nodes[0]); bytes > 640<<10 {
		t.Errorf("the subscriptions take %d bytes", bytes)
	}
	finish()
	watch()
	w.awaitMetric("tagma_gateway_subscriptions", shards+1, w.address)
	finish()
}
