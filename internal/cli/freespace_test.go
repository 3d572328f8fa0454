//go:build unix

package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// The tombstones of long keys with empty values alone exceed the quota.
func TestFullStoreTakesWritesAfterADeleteAndACompaction(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	var records strings.Builder
	for i := range 3000 { // too many to count at once
		fmt.Fprintf(&records, "{\"key\":\"k/%0400d\",\"value\":\"\"}\n", i)
	}
	c.ok("", "table", "create", "a", "--shards", "1", "--route-separator", "/") // one route, so that it cannot split
	c.ok("", "table", "create", "b", "--fixed", "--shards", "2")
	stores := []string{"--keyspace current", "--keyspace explicit", "--table a", "--table b"}
	for _, store := range stores {
		c.ok(records.String(), strings.Fields("load - "+store)...)
	}
	c.ok("", "config", "set", "keyspace-quota", "500KiB")
	for _, store := range stores {
		c.expect("", "put k/new v "+store, exitFailed, "quota")
		c.expect("", "del --prefix k/ "+store, exitDone, "3000")
	}
	revision := func(keyspace string) int64 {
		r, err := c.client.Keyspace(keyspace).Execute(t.Context(), kv.Access{Do: kv.AccessStatus})
		c.must(err)
		return r.Revision
	}
	skipped := fmt.Sprint("compacted revision ", revision("current")+1)
	for range 2 { // the second finds no deletions, and skips nothing
		c.expect("", "compaction --current --physical --keyspace current", exitDone, skipped)
	}

	deletedAt := revision("explicit")
	c.ok("", "defrag", "--keyspace", "explicit")
	if revision("explicit") != deletedAt {
		t.Error("defrag skips a revision of a keyspace that is not compacted")
	}
	c.ok("", "compaction", fmt.Sprint(deletedAt), "--physical", "--keyspace", "explicit")
	c.expect("", "put k/new v --keyspace explicit", exitFailed, "quota")
	c.ok("", "defrag", "--keyspace", "explicit")

	c.ok("", "compaction", "--current", "--physical", "--table", "a")
	c.ok("", "table", "compact", "b", "--keep", "0")
	var report jsonDefrag
	c.must(json.Unmarshal([]byte(c.ok("", "defrag", "--table", "b", "-w", "json")), &report))
	if report.Bytes == 0 || report.Bytes > 1000 {
		t.Errorf("the emptied table stores %d bytes", report.Bytes)
	}
	c.expect("", "defrag --table missing", exitFailed, "does not exist")
	for _, store := range stores {
		c.expect("", "put k/new v "+store, exitDone, "OK")
	}

	c.expect("", "del k/new --keyspace explicit", exitDone, "1")
	deletedAt = revision("explicit")
	c.ok("", "compaction", fmt.Sprint(deletedAt), "--keyspace", "explicit")
	c.ok("", "defrag", "--keyspace", "explicit")
	if revision("explicit") != deletedAt {
		t.Error("defrag skips a revision of a keyspace that has room")
	}
}

// The tombstones of these keys take 20 slots, so the compaction finds none of them yet.
func TestCompactionPassesADeleteThatIsStillPending(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	store := c.client.Keyspace("wide")
	for i := range 10 {
		var fill kv.Txn
		for j := range kv.MaxTxnOps {
			fill.Then = append(fill.Then, kv.Put{Key: fmt.Appendf(nil, "k%d/%08000d", i, j)})
		}
		_, _, err := store.Txn(t.Context(), fill)
		c.must(err)
	}
	_, deletedAt, err := store.Delete(t.Context(), kv.DeleteRange{Interval: kv.Prefix([]byte("k"))})
	c.must(err)
	compacted, err := store.ControlPlane().CompactAll(t.Context())
	if c.must(err); compacted != deletedAt+1 {
		t.Errorf("after a delete at revision %d, the history is compacted to %d", deletedAt, compacted)
	}
}
