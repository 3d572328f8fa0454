package clients

import (
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestLongRanges reads more keys than one answer of the cluster tells of, in each way.
func TestLongRanges(t *testing.T) {
	c := open(t, startForBulkWork(t))
	ctx := t.Context()
	const count, batch = 40_000, 100
	for i := 0; i < count; i += batch {
		var puts []clientv3.Op
		for j := range batch {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("many/%05d", i+j), fmt.Sprint(i+j)))
		}
		_, err := c.Txn(ctx).Then(puts...).Commit()
		check(t, err)
	}
	middle := int64(1 + count/2/batch) // half of the keys have a lower one, or this
	for _, r := range []struct {
		name        string
		options     []clientv3.OpOption
		pairs       int
		more        bool
		first, last int
	}{
		{"all", nil, count, false, 0, count - 1},
		{"descending", []clientv3.OpOption{clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)}, count, false, count - 1, 0},
		{"newest", []clientv3.OpOption{clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend), clientv3.WithLimit(3)}, 3, true, count - batch, count - batch + 2},
		{"limit", []clientv3.OpOption{clientv3.WithLimit(10)}, 10, true, 0, 9},
		{"long limit", []clientv3.OpOption{clientv3.WithLimit(30_000), clientv3.WithKeysOnly()}, 30_000, true, 0, 29_999},
		{"limit of all", []clientv3.OpOption{clientv3.WithLimit(count)}, count, false, 0, count - 1},
		{"limit and filter", []clientv3.OpOption{clientv3.WithLimit(count / 2), clientv3.WithMaxModRev(middle)}, count / 2, false, 0, count/2 - 1},
		{"count", []clientv3.OpOption{clientv3.WithCountOnly()}, 0, false, 0, 0},
	} {
		got, err := c.Get(ctx, "many/", append(r.options, clientv3.WithPrefix())...)
		check(t, err)
		if got.Count != count || len(got.Kvs) != r.pairs || got.More != r.more {
			t.Errorf("%s: %d pairs, count %d, more %v", r.name, len(got.Kvs), got.Count, got.More)
			continue
		}
		for i, want := range map[int]int{0: r.first, r.pairs - 1: r.last} {
			if i >= 0 && i < len(got.Kvs) && string(got.Kvs[i].Key) != fmt.Sprintf("many/%05d", want) {
				t.Errorf("%s: pair %d is %s", r.name, i, got.Kvs[i].Key)
			}
		}
	}
	readPages(t, c, count, 0)
	readPages(t, c, count, 7)
}

// readPages reads the keys in pages, each of which tells how many keys there are from its
// first on, while others write every so many pages: those read at the revision of the first.
func readPages(t *testing.T, c *clientv3.Client, keys, writes int) {
	t.Helper()
	const size = 1500
	next, end, seen, revision := "many/", clientv3.GetPrefixRangeEnd("many/"), 0, int64(0)
	for page := 0; ; page++ {
		r, err := c.Get(t.Context(), next, clientv3.WithRange(end), clientv3.WithLimit(size), clientv3.WithRev(revision))
		check(t, err)
		if left := keys - seen; r.Count != int64(left) || len(r.Kvs) != min(size, left) || r.More != (left > size) {
			t.Fatalf("after %d keys: %d pairs, count %d, more %v", seen, len(r.Kvs), r.Count, r.More)
		}
		if seen += len(r.Kvs); !r.More {
			return
		}
		next = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
		if writes > 0 && page%writes == 0 {
			if revision == 0 {
				revision = r.Header.Revision
			}
			_, err := c.Put(t.Context(), fmt.Sprintf("many/x%d", page), "")
			check(t, err)
			got, err := c.Get(t.Context(), next, clientv3.WithRange(end), clientv3.WithLimit(size))
			check(t, err)
			if got.Count != int64(keys-seen+page/writes+1) {
				t.Fatalf("%d keys are left and %d new: count %d", keys-seen, page/writes+1, got.Count)
			}
		}
	}
}
