package governed

import (
	"github.com/tagma-db/tagma/internal/state/twophase"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

func (x *transaction) ticketed(ticket uint64) kv.Prepare {
	return kv.Prepare{Manifest: x.Encode(), Part: x.part, Ticket: ticket}
}

// fairLocks queues three transactions behind a lock. One takes its turn, one leaves, and one falls silent.
func fairLocks(t *w.Transcript) {
	c := start(t, 1, 1)
	next := func() *transaction { return c.begin(setIfAbsent("k"), "a", "b") }
	queue := func(ticket uint64) kv.Queue { return kv.Queue{Ticket: ticket, Writes: [][]byte{[]byte("k")}} }
	x := next()
	c.in("a", "prepare", x.ticketed(1))
	c.in("a", "queue", next().ticketed(2), queue(2), queue(3), queue(4))
	c.in("b", "commit", x.ticketed(1))
	stale := next().ticketed(2)
	stale.MustHold = true
	c.in("a", "out of turn", queue(3), next().ticketed(3))
	c.in("a", "stale", queue(2), stale)
	x = next()
	c.everywhere(x, "in turn", x.ticketed(2))
	c.in("a", "leave", kv.Queue{Ticket: 3}, queue(4))
	for _, millis := range []int64{249, 1, 1749, 1, 1} {
		c.wait(millis)
		x = next()
		c.in("a", "behind a silent place", x.ticketed(5), x.prepare(), x.cancel())
	}
	bar := queue(6)
	bar.Bar = true
	c.in("a", "bar readers", bar)
}

// fences ends an abandoned lock within a group, and then one whose other group is silent at first.
func fences(t *w.Transcript) {
	c := start(t, 1, 2)
	away := c.groups[1]
	c.startMove(1)
	c.finishMove(c.replicas, away)
	x := c.begin(setIfAbsent("k"), "a", "b")
	c.in("b", "abandoned", x.ticketed(1))
	for _, millis := range []int64{499, 1, 0} {
		c.wait(millis)
		c.in("b", "a waiter", w.Put("k", "1"))
	}
	c.in("a", "fenced", x.ticketed(1))

	y := c.begin(setIfAbsent("k"), "home", "default")
	c.in("home", "prepare", y.ticketed(2))
	for _, millis := range []int64{500, 1999, 1, 1000} {
		c.wait(millis)
		z := c.begin(setIfAbsent("l"), "home", "default")
		c.in("home", "a waiter, and a part for the silent keyspace", w.Get("k"), z.ticketed(3), z.cancel())
	}
	away.notify("fence", away.keys[0], y, 0, 1, twophase.Fence)
	away.in("default", "fenced", y.ticketed(2))
	c.notify("answer", c.keys[0], y, 1, 0, twophase.Fenced)
	c.in("home", "unlocked", all)

	z := c.begin(setIfAbsent("m"), "home", "default", "c")
	away.in("default", "prepare", z.ticketed(4))
	c.in("home", "prepare", z.ticketed(4))
	away.notify("stalled", away.keys[0], z, 0, 1, twophase.Stalled)
	c.notify("urge", c.keys[0], z, 1, 0, twophase.UrgeThen)
	c.in("c", "fenced", z.ticketed(4))
}

func lightReads(t *w.Transcript) {
	c := start(t, 1, 1)
	read := kv.ReadPart{Part: kv.Txn{Then: []kv.Op{w.Get("k")}}}
	check := kv.ReadPart{Part: read.Part, Since: c.in("a", "read", w.Put("k", "1"), read).Revision}
	c.in("a", "unchanged", w.Put("other", "1"), check)
	x := c.begin(setIfAbsent("k"), "a", "b")
	met, _ := c.in("a", "locked", x.prepare(), read, check, kv.Scan{Op: all}).Reply.(kv.ScanReply)
	scan := kv.Scan{Op: all, Ticket: met.Ticket}
	c.wait(10)
	c.in("a", "a later part passes the scan", scan, c.begin(setIfAbsent("l"), "a", "b").prepare())
	c.in("b", "commit", x.prepare())
	c.in("a", "changed", scan, check)
	for _, millis := range []int64{0, 249, 1, 750, 1000} {
		c.wait(millis)
		y := c.begin(setIfAbsent("m"), "a", "b")
		c.in("a", "a range and a part take turns", all, y.prepare(), y.cancel())
	}
}

func pinnedLeases(t *w.Transcript) {
	c := start(t, 1, 1)
	c.in("a", "before", kv.Grant{ID: 1, TTL: 2}, leased("held", 1), leased("other", 1))
	x := c.begin(kv.Txn{Then: []kv.Op{w.Get("held")}}, "a", "b")
	c.in("a", "pinned", x.prepare(), kv.KeepAlive{ID: 1}, kv.Revoke{ID: 1})
	for range 3 {
		c.wait(1000)
		c.in("a", "its keys stay", kv.TimeToLive{ID: 1}, w.Get("other"))
	}
	c.in("b", "decide", x.prepare())
	c.in("a", "expired", all, kv.Leases{})
}
