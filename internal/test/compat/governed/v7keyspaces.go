package governed

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// boundedExtensions has a short and a long outage, each shortly before the end of a lease.
func boundedExtensions(t *w.Transcript) {
	c := start(t, 1, 1)
	ttls := []int64{5, 100, 200}
	for _, ttl := range ttls {
		c.in("default", "grant", kv.Grant{ID: ttl, TTL: ttl}, leased(fmt.Sprint(ttl), ttl))
	}
	noteTTLs := func(name string) {
		for _, ttl := range ttls {
			reply, _ := c.in("default", name, kv.TimeToLive{ID: ttl}).Reply.(kv.LeaseReply)
			c.Note("the lease of %d s has %d ms left", ttl, reply.Left)
		}
	}
	c.wait(6000)
	noteTTLs("after a short outage")
	c.runTimers(80_000)
	c.in("default", "grant again", kv.Grant{ID: 5, TTL: 5}, leased("5", 5))
	c.wait(20_000)
	noteTTLs("after a long outage")
	for _, millis := range []int64{59_999, 1, 34_000} {
		c.runTimers(millis)
		c.in("default", "the leases end", all)
	}
}

// promptHistory changes table-history while a shard gets no writes.
func promptHistory(t *w.Transcript) {
	c := start(t, 1, 1)
	c.set(directory.HistoryName, "1h")
	keyspace := c.onlyShard(3, 1)
	readAt := func(revision int64) {
		for range 3 {
			c.in(keyspace, "an old revision", kv.Range{Interval: w.Everything, Revision: revision, CountOnly: true})
			c.runTimers(40_000)
		}
	}
	c.set(directory.HistoryName, "30s")
	readAt(2)
	c.set(directory.HistoryName, "0")
	last := c.in(keyspace, "kept for ever", w.Put("key0", "1"), w.Put("key0", "2"))
	readAt(last.Revision - 1)
	c.set(directory.HistoryName, "30s")
	readAt(last.Revision - 1)
}

// wideTransactions commits the narrowest wide transaction, and cancels the widest.
func wideTransactions(t *w.Transcript) {
	c := start(t, 1, 1)
	across := func(key string, parts int) *transaction {
		var keyspaces []string
		for i := range parts {
			keyspaces = append(keyspaces, fmt.Sprint("part", i))
		}
		return c.begin(setIfAbsent(key), keyspaces...)
	}
	x := across("k", twophase.NarrowParts+1)
	c.everywhere(x, "prepare", x.prepare())
	c.in("part32", "committed", all)

	widest := across("l", twophase.MaxParts)
	c.in("part0", "the most parts, and one more", widest.prepare(), across("m", twophase.MaxParts+1).prepare())
	c.in("part255", "the last participant", widest.prepare(), all)
	c.in("part0", "cancel", widest.cancel())
	c.in("part255", "aborted", all)
	c.wait(5001 + twophase.Retention + 1000)
	c.in("part0", "the outcome has expired", x.cancel())
}

// targetedPenalties abandons a part, and later a turn. Each writes one key and reads two, and a writer waits for one of those.
func targetedPenalties(t *w.Transcript) {
	c := start(t, 1, 1)
	part := func(ops ...kv.Op) *transaction { return c.begin(kv.Txn{Then: ops}, "a", "b") }
	probe := func() {
		for _, key := range []string{"shared", "wanted", "written"} {
			x := part(w.Get(key))
			c.in("a", "a part that reads "+key, x.ticketed(9), x.cancel())
		}
	}
	c.in("a", "abandoned", part(w.Put("written", "1"), w.Get("shared"), w.Get("wanted")).ticketed(1))
	c.wait(500)
	c.in("a", "a writer waits", w.Put("wanted", "1"), w.Put("wanted", "1"))
	probe()

	c.wait(2000)
	x := part(w.Get("other"))
	c.in("a", "an abandoned turn", x.ticketed(2),
		kv.Queue{Ticket: 3, Writes: [][]byte{[]byte("written")}, Reads: [][]byte{[]byte("shared"), []byte("wanted")}}, x.cancel())
	c.wait(1000)
	c.in("a", "a writer queues", kv.Queue{Ticket: 4, Writes: [][]byte{[]byte("wanted")}})
	c.wait(1000)
	c.in("a", "it leaves", kv.Queue{Ticket: 4})
	probe()
}
