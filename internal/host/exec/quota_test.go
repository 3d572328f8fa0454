package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

func TestReachedQuotaRefusesOnlyGrowth(t *testing.T) {
	x := newTable(t, 2, 10)
	commit := x.lock(x.root, puts("promised", "v"))
	x.Control().Policy.Quotas = directory.Quotas{{Pattern: "*", Bytes: 1}, {Pattern: "k/*", Bytes: 1, Reached: true}}
	_, parts := x.transaction(x.root, right, puts("new", "v"), kv.Txn{})
	for _, op := range []kv.Op{puts("new", "v"), kv.Grant{ID: 1, TTL: 60}, parts[0]} {
		if _, answered := x.try(x.root, op); answered {
			t.Errorf("%T is accepted beyond the quota", op)
		}
	}
	if _, answered := x.try([]byte("k/new"), puts("k", "v")); answered {
		t.Error("a new keyspace evades the quota")
	}
	commit()
	x.requireValue(x.root, "promised", "v")
	deleted := x.expect(kv.CodeOK, x.root, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))})
	x.expect(kv.CodeOK, x.root, kv.Compact{Revision: deleted.Revision})
	x.expect(kv.CodeOK, left, puts("k", "v"))
	if report, _ := x.reads().Usage(x.client.Public(), x.root); report.Bytes == 0 || report.QuotaBytes != report.Bytes {
		t.Errorf("a gateway would raise no alarm for %+v", report)
	}
	if q := x.BlockingQuota([32]byte{9}, x.root); q != nil {
		t.Errorf("a stranger learns of %+v", q)
	}
}

func TestQuotaCountsAShardOnceInEverySlotOfItsSplit(t *testing.T) {
	x, q := newTable(t, 200, 1000), directory.Quota{Pattern: "k/tables/t/*", Bytes: 1}
	x.Control().Policy.Quotas = directory.Quotas{q}
	size := x.bytes(x.root)
	x.order(directory.SplitShard{Levels: 1})
	x.until("the end", func() bool {
		var use directory.QuotaUse
		x.Control().ScanUse(x.Env(), new(wire.Digest), &use, func(uint64, int64) {})
		if got := use.Of(&q); got < size || got > size+size/100 {
			t.Fatalf("in stage %d, a table of %d bytes counts as %d", x.progress().stage, size, got)
		}
		_, _, splitting := x.Control().Split()
		return !splitting
	})
	if len(x.leaves(x.root)) != 2 {
		t.Error("the shard has not split")
	}
}
