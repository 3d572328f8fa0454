package governed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/events"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/service"
)

// newJournal returns a board that sets no retention, so that its events may give way.
func newJournal() *service.Service {
	s := service.New("journal")
	pinPoster.Handle(s, func(tx *service.Tx, p poster) (uint64, error) {
		id := tx.NewToken()
		posters.Set(tx, id, p)
		pinnedTopic.Emit(tx, p)
		return id, nil
	})
	pinnedTopic.Allow(s, service.Anyone)
	return s
}

// keptEvents reaches a shared quota, and then the keyspace's own, until deleting events no longer makes room.
// The workload FreedSpace has a service that has set a retention.
func keptEvents(t *w.Transcript) {
	c := startWith(t, 1, 1, func(o *host.Options) { o.Machine = newJournal() })
	pin := func(name string, bytes int) {
		c.call(name, pinPoster.Encode(poster{Text: strings.Repeat("p", bytes)}), events.Query{From: 1, To: 99, Topics: []string{"pinned"}}.Encode())
	}
	c.set("keyspace-quota", "8KiB")
	c.set(directory.QuotaSetting+"default", "1KiB")
	for range 4 {
		pin("up to the quota", 1000)
	}
	c.survey()
	c.witness("the shared quota is reached", control.TopicQuotas, 0, c.directory().Policy.Number+1, []byte{1})
	pin("at the shared quota", 1000)
	c.set(directory.QuotaSetting+"default", "0")
	pin("larger than the quota", 9000)
	for range 6 {
		pin("at its own quota", 1000)
	}
}

// exclusiveTurns has one turn end with its write, one by its time, and one hold up more writes than it keeps track of.
func exclusiveTurns(t *w.Transcript) {
	c := start(t, 1, 1)
	claim := func(ticket uint64) kv.InTurn {
		return kv.InTurn{Ticket: ticket, Op: kv.Queue{Ticket: ticket, Writes: [][]byte{[]byte("k")}}}
	}
	ask := func(name string, ticket uint64) { c.Note("%+v", c.in("default", name, claim(ticket)).Reply) }
	write := kv.InTurn{Ticket: 1, Op: kv.Txn{Then: []kv.Op{w.Put("k", "in turn")}}}
	c.in("default", "malformed", kv.InTurn{Op: write.Op}, kv.InTurn{Ticket: 2, Op: claim(1).Op}, kv.InTurn{Ticket: 1, Op: kv.Txn{}})
	ask("claim", 1)
	c.wait(20)
	c.in("default", "only a write of its key waits", w.Put("k", "waited"), w.Get("k"), w.Put("other", "1"))
	c.wait(120)
	c.in("default", "the write in turn", write)
	c.wait(60)
	c.in("default", "the one that has waited", w.Put("k", "waited"))
	for _, millis := range []int64{139, 1} {
		c.wait(millis)
		ask("the key rests", 2)
	}
	for _, millis := range []int64{1499, 1} {
		c.wait(millis)
		c.in("default", "an unused turn ends", w.Put("k", "later"))
	}
	c.wait(10_000)
	ask("claim", 3)
	for i := range 33 {
		c.in("default", "held up", kv.Txn{Then: []kv.Op{w.Put("k", ""), w.Put(fmt.Sprint(i), "")}})
	}
	c.in("default", "leave", kv.Queue{Ticket: 3})
	for _, millis := range []int64{1499, 1} {
		c.wait(millis)
		ask("the longest rest", 4)
	}
}

// orderedShards splits the first of two roots. Its keys have numbers, other bytes after their tag, or no tag.
func orderedShards(t *w.Transcript) {
	c := start(t, 1, 1)
	header, keyspace := root(2)
	ordered := header
	ordered.Ordered = true
	c.in(keyspace, "header, and one that is not ordered", kv.InitShard{Header: ordered.Encode()}, kv.InitShard{Header: header.Encode()})
	c.Note("the header is [%x]", ordered.Encode())
	for _, route := range []string{"i:", "i:0000000000000000", "i:3fffffffffffffff", "i:4", "i:4000000000000000", "i:4A", "i:7z",
		"i:8000000000000000", "i:z", "x:5000000000000000ann", "ann", "bob", "cy"} {
		c.in(keyspace, fmt.Sprintf("%s at %x", route, ordered.Locate([]byte(route+"/k"))), inShard(w.Put(route+"/k", "1"))...)
	}
	c.startSplit(keyspace, 1)
	for _, leaf := range c.leaves(keyspace) {
		c.in(leaf, "leaf", kv.InShard{Op: all})
	}
}

// noteSteps records the roots of the checkpoints that pass during some work.
func (c *cluster) noteSteps(work func()) {
	c.stable = nil
	work()
	for _, e := range c.stable {
		c.Note("slot %d had root %x", e.Seq, e.Digest[:12])
	}
}

// countedDeletes has long keys, each of which counts as 32 rows. The first count thus takes two steps,
// and the first of them falls on the checkpoint at slot 16.
func countedDeletes(t *w.Transcript) {
	c := start(t, 1, 1)
	key := func(i int) string { return fmt.Sprintf("%04d%s", i, strings.Repeat("k", 1980)) }
	for slot := range 14 {
		c.many("fill", 115, func(i int) kv.Op { return w.Put(key(115*slot+i), "") })
	}
	remove := func(name string, keys kv.Interval) {
		c.noteSteps(func() { c.Note("%+v", c.in("default", name, kv.DeleteRange{Interval: keys}).Reply) })
	}
	head := kv.Interval{Key: []byte("0"), End: []byte("06")}
	remove("all keys", w.Everything)
	remove("the first 600", head)
	c.in("default", "writes correct both counts", w.Put("00", ""), w.Put("1", ""), kv.DeleteRange{Interval: kv.Key([]byte(key(1)))})
	remove("the first 600 again", head)
	remove("a short range", kv.Prefix([]byte("150")))
	c.runTimers(600_000)
	remove("the first count has expired", w.Everything)
	remove("all keys again", w.Everything)
	c.in("default", "afterwards", all)
}

// shortSteps records the steps of a delete and of the sweep after a compaction.
func shortSteps(t *w.Transcript) {
	c := start(t, 1, 1)
	c.fill(3000, 1)
	c.noteSteps(func() { c.in("default", "delete", kv.DeleteRange{Interval: w.Everything}, w.Put("a", "1")) })
	c.noteSteps(func() {
		c.in("default", "compact", kv.Compact{Revision: 3003})
		c.runTimers(5000)
	})
}

func shardLimits(t *w.Transcript) {
	c := start(t, 1, 1)
	keyspace := c.onlyShard(1, 1)
	gets := func(n int) kv.Txn { return kv.Txn{Then: slices.Repeat([]kv.Op{w.Get("a")}, n)} }
	large := w.Put("large", strings.Repeat("v", kv.MaxOp))
	c.in(keyspace, "plain", gets(kv.MaxTxnOps+1), large)
	c.in(keyspace, "wrapped", inShard(gets(5120), gets(5121), large, kv.GetLimits{})...)

	var heavy kv.Txn // it takes two more links of its client's allowance
	for i := range 3*kv.MaxTxnOps + 32 {
		heavy.Then = append(heavy.Then, w.Put(fmt.Sprint("heavy", i), ""))
	}
	x := c.begin(heavy, keyspace, "b")
	c.in(keyspace, "a heavy part", inShard(x.prepare(), x.cancel())...)
	c.set("max-txn-ops", "129")
	c.set("max-request-bytes", "1MiB")
	c.in(keyspace, "settings apply to shards too", inShard(gets(129), gets(130), large)...)
}

func logouts(t *w.Transcript) {
	c := start(t, 1, 1)
	asRoot := func(do kv.Verb, user string) kv.As { return kv.As{User: kv.Root, Op: kv.Access{Do: do, User: user}} }
	list := func(name string, op kv.Op) {
		reply, _ := c.in("default", name, op).Reply.(kv.AccessReply)
		c.Note("logged in: %s", reply.Names)
	}
	c.protect()
	c.in("default", "no user", kv.Access{Do: kv.LoginList}, kv.Access{Do: kv.LogoutAll, User: kv.Root})
	c.in("default", "users without a login", asRoot(kv.UserAdd, "ann"), asRoot(kv.LogoutAll, "ann"), asRoot(kv.LogoutAll, "nobody"))
	list("list", asRoot(kv.LoginList, ""))
	for _, end := range []kv.Verb{kv.Logout, kv.LogoutAll} {
		c.in("default", "disable", asRoot(kv.AccessDisable, ""))
		list("the login outlasts that", kv.Access{Do: kv.LoginList})
		c.in("default", "end it", kv.Access{Do: end, User: kv.Root})
		list("it has ended", kv.Access{Do: kv.LoginList})
		c.in("default", "enable", kv.Access{Do: kv.AccessEnable}, kv.As{User: kv.Root, Op: all}, rootLogin())
	}
}
