package clients

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestNeighbours has many callers ask for much in the same moment, as stale updates do, and
// others count all keys within transactions. What their answers take and cost together makes
// none of them fail, though a gateway sends them on together.
func TestNeighbours(t *testing.T) {
	c := open(t, startForBulkWork(t))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	large := strings.Repeat("v", 60_000)
	for i := 0; i < 20_000; i += 100 {
		var puts []clientv3.Op
		for j := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("many/%05d", i+j), ""))
		}
		_, err := c.Txn(ctx).Then(puts...).Commit()
		check(t, err)
	}
	_, err := c.Put(ctx, "object", large)
	check(t, err)
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			stale := clientv3.Compare(clientv3.ModRevision("object"), "=", 1)
			r, err := c.Txn(ctx).If(stale).Then(clientv3.OpPut("object", "")).Else(clientv3.OpGet("object")).Commit()
			if err != nil || r.Succeeded || len(r.Responses[0].GetResponseRange().Kvs[0].Value) != len(large) {
				t.Errorf("a stale update: %v", err)
			}
		})
		all.Go(func() {
			r, err := c.Put(ctx, fmt.Sprintf("own/%d", i), large, clientv3.WithPrevKV())
			if err != nil || r.PrevKv != nil {
				t.Errorf("a put: %v", err)
			}
		})
		all.Go(func() {
			r, err := c.Txn(ctx).Then(clientv3.OpPut(fmt.Sprintf("counted/%d", i), ""), clientv3.OpGet("many/", clientv3.WithPrefix(), clientv3.WithCountOnly())).Commit()
			if err != nil || r.Responses[1].GetResponseRange().Count != 20_000 {
				t.Errorf("a count: %v", err)
			}
		})
	}
	all.Wait()
}
