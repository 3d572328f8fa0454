package client

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/readfault"
	"github.com/tagma-db/tagma/kv"
)

var taggedKeys = kv.Prefix([]byte("i:"))

func (m *model) createOrdered(shards int) *Table {
	m.t.Helper()
	table, err := m.client(firstKey, unlimited).ControlPlane().CreateOrdered(m.t.Context(), "t", shards)
	m.must(err)
	return table
}

func numberedKey(number uint64) string { return fmt.Sprintf("i:%016x/", number) }

// putKeys returns the keys in ascending order.
func (m *model) putKeys(table *Table, size int, keys ...string) []string {
	m.t.Helper()
	for _, key := range keys {
		_, _, err := table.Put(m.t.Context(), kv.Put{Key: []byte(key), Value: make([]byte, size)})
		m.must(err)
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// countedPage reads one page, and counts its calls.
func (m *model) countedPage(table *Table, keys kv.Interval, limit int64) (page kv.RangeReply, calls int) {
	m.t.Helper()
	before := m.calls
	page, _, err := table.Range(m.t.Context(), kv.Range{Interval: keys, Limit: limit, NoCount: true})
	m.must(err)
	return page, m.calls - before
}

func TestOrderedPagesHaveEachKeyOnceThroughSplits(t *testing.T) {
	for seed := range uint64(30) {
		m, random := newModel(t, protocol.Newest), rand.New(rand.NewPCG(seed, 0))
		table, keys := m.createOrdered(1+random.IntN(7)), []string{"i:", "i:8", "i:8000000000000000", "i:z/"}
		for range random.IntN(200) {
			keys = append(keys, numberedKey(random.Uint64()>>random.IntN(3)))
		}
		keys = m.putKeys(table, 0, keys...)
		m.putKeys(table, 0, "h:1/", "i", "i;", "m/")
		m.splitEvery(2+random.IntN(5), 4)
		var got []string
		for _, rest := range []kv.Interval{{Key: taggedKeys.Key, End: []byte("i:4")}, {Key: []byte("i:4"), End: taggedKeys.End}} {
			for more := true; more; {
				if random.IntN(3) == 0 {
					table = m.reopen()
				}
				limit := 1 + random.Int64N(40)
				page, _ := m.countedPage(table, rest, limit)
				if n := int64(len(page.KVs)); n > limit || page.More && n < limit {
					t.Fatalf("seed %d: a page has %d of %d keys", seed, n, limit)
				}
				got = append(got, keysOf(page.KVs)...)
				rest.Key, more = page.Next, page.More
			}
		}
		if !slices.Equal(got, keys) {
			t.Fatalf("seed %d: the pages have %q, want %q", seed, got, keys)
		}
		m.expectScan(table, kv.Range{Interval: taggedKeys}, keys, len(keys), func() {})
	}
}

func TestOrderedPageAsksOnlyTheShardsThatFillIt(t *testing.T) {
	for _, levels := range []int{1, 5} {
		const perShard = 10
		m, shards := newModel(t, protocol.Newest), uint64(2)<<levels
		table := m.createOrdered(2)
		m.splitAll(levels)
		for i := range shards * perShard {
			m.putKeys(table, 0, numberedKey((i/perShard)*(math.MaxUint64/shards+1)+i))
		}
		for limit, want := range map[int64]int{1: 1, perShard: 1, perShard + 1: 2, 3 * perShard: 3} {
			if page, calls := m.countedPage(table, taggedKeys, limit); calls != want || int64(len(page.KVs)) != limit || !page.More {
				t.Errorf("in %d shards, %d of %d keys take %d calls, want %d", shards, len(page.KVs), limit, calls, want)
			}
		}
		half := kv.Interval{Key: taggedKeys.Key, End: []byte("i:8000000000000000")}
		if page, calls := m.countedPage(table, half, 0); calls != int(shards/2) || page.More {
			t.Errorf("half of %d shards take %d calls, and More is %t", shards, calls, page.More)
		}
	}
}

func TestOrderedReadDoublesOverEmptyShards(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.createOrdered(MaxShards)
	for empty, want := range map[uint64]int{1: 3, 3: 7, 100: 127, 130: 127 + shardsAtOnce} {
		key := m.putKeys(table, 0, numberedKey(empty<<56))
		if page, calls := m.countedPage(table, taggedKeys, 1); calls != want || !slices.Equal(keysOf(page.KVs), key) {
			t.Errorf("after %d empty shards, %d calls find %q, want %d calls", empty, calls, keysOf(page.KVs), want)
		}
		_, _, err := table.Delete(t.Context(), kv.DeleteRange{Interval: kv.Key([]byte(key[0]))})
		m.must(err)
	}
}

func TestOrderedReadTakesNoSilentShardForEmpty(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table, keys := m.createOrdered(8), []string(nil)
	for root := range uint64(8) {
		keys = append(keys, numberedKey(root<<61))
	}
	m.putKeys(table, 0, keys...)
	readfault.Each(t, func(ctx context.Context) {
		page, _, err := table.Range(ctx, kv.Range{Interval: taggedKeys, NoCount: true})
		if err == nil && !slices.Equal(keysOf(page.KVs), keys) {
			t.Errorf("the page has %q", keysOf(page.KVs))
		}
	})
}

func TestOrderedPageIsNoLargerThanAnAnswer(t *testing.T) {
	const size = kv.MaxPayload / 5
	m := newModel(t, protocol.Newest)
	table, keys := m.createOrdered(4), []string(nil)
	for i := range uint64(9) {
		keys = append(keys, numberedKey(min(i/2, 1)<<62+i))
	}
	m.putKeys(table, size, keys...)
	for _, first := range []int{0, 2} {
		page, _ := m.countedPage(table, kv.Interval{Key: []byte(keys[first]), End: taggedKeys.End}, 0)
		if !slices.Equal(keysOf(page.KVs), keys[first:first+4]) || string(page.Next) != keys[first+4] {
			t.Errorf("the page from key %d has %q, and goes on at %q", first, keysOf(page.KVs), page.Next)
		}
	}
}

func (m *model) expectIndex(c *Client, keys ...string) {
	m.t.Helper()
	found, _, err := c.tableIndex().Range(m.t.Context(), kv.Range{Interval: allKeys})
	if err != nil || !slices.Equal(keysOf(found.KVs), keys) {
		m.t.Errorf("the index has %q (%v), want %q", keysOf(found.KVs), err, keys)
	}
}

func TestIndexMayListATableUnderBothKeys(t *testing.T) {
	m, ctx := newModel(t, protocol.Newest), t.Context()
	c := m.client(firstKey, unlimited)
	leaveKey := func(key string) { // as a creator that fails
		_, _, err := c.tableIndex().Put(ctx, kv.Put{Key: []byte(key)})
		m.must(err)
	}
	_, err := c.CreateTable(ctx, "t-2", TableOptions{})
	m.must(err)
	m.createOrdered(1)
	m.expectIndex(c, "t-2", "t/")

	leaveKey("t")
	leaveKey("t-2/")
	if names, err := c.Tables(ctx); err != nil || !slices.Equal(names, []string{"t", "t-2"}) {
		t.Errorf("the tables are %q (%v)", names, err)
	}
	m.must(c.ControlPlane().CorrectIndex(ctx, "t-2"))
	m.expectIndex(c, "t", "t-2", "t/")
	m.must(c.DeleteTable(ctx, "t"))
	m.expectIndex(c, "t-2")
}

func TestReopenedTableIsOrdered(t *testing.T) {
	m := newModel(t, protocol.Newest)
	m.createOrdered(2)
	if !m.reopen().ControlPlane().IsOrdered() {
		t.Error("the table is not ordered")
	}
}

func TestOrderedReadRefusesARevision(t *testing.T) {
	m := newModel(t, protocol.Newest)
	_, _, err := m.createOrdered(2).Range(t.Context(), kv.Range{Interval: taggedKeys, NoCount: true, Revision: 1})
	if err == nil || !strings.Contains(err.Error(), "its own revisions") {
		t.Errorf("a read of several shards at one revision ends with %v", err)
	}
}
