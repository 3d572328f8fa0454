package governed

import (
	"crypto/sha256"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// transaction has the same part in each of its keyspaces.
type transaction struct {
	twophase.Manifest
	part kv.Txn
}

// setIfAbsent writes the name of the branch that runs to a key.
func setIfAbsent(key string) kv.Txn {
	return kv.Txn{Compares: []kv.Compare{kv.Absent([]byte(key))}, Then: []kv.Op{w.Put(key, "then"), w.Get(key)}, Else: []kv.Op{w.Get(key), w.Put(key, "else")}}
}

// begin returns a transaction whose deadline is in 5 s. The first keyspace is its coordinator.
func (c *cluster) begin(part kv.Txn, keyspaces ...string) *transaction {
	c.transactions++
	x := &transaction{twophase.Manifest{Client: w.Caller.Public(), Nonce: [2]uint64{c.transactions}, Deadline: c.Wall + 5000}, part}
	for _, keyspace := range keyspaces {
		x.Parts = append(x.Parts, twophase.Member{Keyspace: keyspace, Digest: sha256.Sum256(part.Encode())})
	}
	return x
}

func (x *transaction) prepare() kv.Op { return kv.Prepare{Manifest: x.Encode(), Part: x.part} }
func (x *transaction) cancel() kv.Op  { return kv.Cancel{Manifest: x.Encode()} }

// everywhere records operations in each of a transaction's keyspaces, which group 0 serves.
func (c *cluster) everywhere(x *transaction, name string, ops ...kv.Op) {
	for _, p := range x.Parts {
		c.in(p.Keyspace, name+" in "+p.Keyspace, ops...)
	}
}

// notify orders one key's statement of a notice from one part to another.
func (g *replicas) notify(name string, by auth.Signer, x *transaction, from, to int, kind twophase.Kind) {
	link := twophase.Link{ID: x.ID(), From: x.Parts[from].Keyspace, To: x.Parts[to].Keyspace}
	g.order(name, by, &control.Notify{List: []twophase.Notice{{Link: link, Kind: kind}}})
}

// commits runs both branches within one group, whose notices need no statements.
func commits(t *w.Transcript) {
	c := start(t, 1, 1)
	x := c.begin(setIfAbsent("k"), "a", "b", "c")
	c.everywhere(x, "prepare", x.prepare())
	c.everywhere(x, "Then", all, x.prepare())

	y := c.begin(setIfAbsent("k"), "d", "b") // only the participant's compare fails
	c.in("b", "the participant first", y.prepare())
	c.in("d", "the coordinator", y.prepare())
	c.everywhere(y, "Else", all)

	z := c.begin(kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: kv.Key([]byte("k")), PrevKV: true}, w.Put("l", "1")}}, "a", "b")
	c.everywhere(z, "delete", z.prepare())
	c.everywhere(z, "one revision", kv.Changes{From: kv.Position{Revision: 2}, To: 3})

	for _, millis := range []int64{0, 5001, twophase.Retention - 1, 1, 1000} {
		c.wait(millis)
		c.in("a", "outcome of Then", x.cancel())
		c.in("d", "outcome of Else", y.cancel())
	}
	c.everywhere(x, "replay after the expiry", x.prepare(), all)

	c.set("max-request-bytes", "3MiB")
	var long kv.Txn // with its keys repeated, it is stored in two rows
	for i := range kv.MaxTxnOps {
		key := strings.Repeat("k", kv.MaxKey-2) + string(rune(i))
		long.Then, long.Else = append(long.Then, w.Put(key+"t", "")), append(long.Else, w.Put(key+"e", ""))
	}
	x = c.begin(long, "e", "f")
	c.everywhere(x, "a long part", x.prepare())
}

func aborts(t *w.Transcript) {
	c := start(t, 1, 1)
	x := c.begin(setIfAbsent("k"), "a", "b", "c")
	c.in("a", "prepare", x.prepare())
	c.in("b", "prepare, and cancel at a participant", x.prepare(), x.cancel())
	c.in("a", "cancel", x.cancel(), x.cancel())
	c.everywhere(x, "aborted", x.prepare(), all)

	y := c.begin(setIfAbsent("k"), "a", "b")
	c.in("b", "prepare", y.prepare())
	c.in("a", "cancel before the own part", y.cancel(), y.prepare())

	z := c.begin(setIfAbsent("k"), "a", "b")
	c.in("a", "prepare, and stop", z.prepare())
	c.wait(5001)
	c.in("b", "too late", z.prepare())
	c.in("a", "no timeout", all)
	c.notify("the participant has missed the deadline", c.keys[0], z, 1, 0, twophase.Finished)
	c.everywhere(z, "aborted", all)

	unsent := c.begin(setIfAbsent("k"), "a", "b")
	for _, millis := range []int64{5001, twophase.Retention} {
		c.wait(millis)
		c.in("a", "cancel without a record", unsent.cancel())
	}
}

func refusedParts(t *w.Transcript) {
	c := start(t, 1, 1)
	c.set("keyspace-quota", "8KiB")
	edited := func(name string, edit func(*transaction)) {
		x := c.begin(setIfAbsent("k"), "a", "b")
		edit(x)
		c.in("a", name, x.prepare())
	}
	edited("another signer", func(x *transaction) { x.Client = w.Stranger.Public() })
	edited("another part", func(x *transaction) { x.part = setIfAbsent("l") })
	edited("another keyspace", func(x *transaction) { x.Parts[0].Keyspace = "c" })
	edited("one keyspace", func(x *transaction) { x.Parts = x.Parts[:1] })
	edited("past its deadline", func(x *transaction) { x.Deadline = t.Wall - 1 })
	edited("before its window", func(x *transaction) { x.Deadline = t.Wall + twophase.Window + 1 })
	edited("at the start of its window", func(x *transaction) { x.Deadline = t.Wall + twophase.Window })
	edited("conflict", func(*transaction) {})

	part := func(name string, ops ...kv.Op) { c.in("a", name, c.begin(kv.Txn{Then: ops}, "a", "b").prepare()) }
	c.in("a", "lease", kv.Grant{ID: 1, TTL: 60}, leased("held", 1))
	part("a leased key", w.Get("held"))
	part("a range", all)
	part("a put that would fail", kv.Put{Key: []byte("missing"), IgnoreValue: true})
	part("a read lock", w.Get("shared"))
	part("a second read lock", w.Get("shared"))
	part("a write beside them", w.Put("shared", ""))
	for _, key := range []string{"first", "second", "third"} {
		part("up to the quota", w.Put(key, strings.Repeat("v", 5000)))
	}
	for _, last := range []int{992, 993} { // with 32 bytes for each key, 16 KiB and one byte more
		reads := []kv.Op{w.Get(strings.Repeat("z", last))}
		for letter := range 15 {
			reads = append(reads, w.Get(strings.Repeat(string(rune('a'+letter)), 992)))
		}
		part("long keys at the quota", reads...)
	}
	c.Use(w.Caller, "busy")
	c.many("too many locks", twophase.MaxClientPrepared+1, func(int) kv.Op { return c.begin(kv.Txn{Then: []kv.Op{w.Get("k")}}, "busy", "b").prepare() })
}

func waiting(t *w.Transcript) {
	c := start(t, 1, 1)
	c.in("a", "before", w.Put("read", "1"))
	x := c.begin(kv.Txn{Then: []kv.Op{w.Get("read"), w.Put("written", "1")}}, "a", "b")
	c.in("a", "prepare", x.prepare())
	c.in("a", "runs", w.Get("read"), w.Put("other", "1"), kv.Range{Interval: w.Everything, Revision: 2}, kv.Barrier{Keys: kv.Key([]byte("read"))})
	c.in("a", "waits", w.Put("read", "2"), w.Get("written"), kv.Barrier{Keys: w.Everything}, kv.Drop{}, all)
	c.in("b", "commit", x.prepare())
	for _, millis := range []int64{999, 1} {
		c.wait(millis)
		y := c.begin(setIfAbsent("new"), "a", "b")
		c.in("a", "a part in a reserved range", y.prepare(), y.cancel())
	}
	c.in("a", "afterwards", all, w.Put("read", "2"))

	c.in("c", "prepare", c.begin(setIfAbsent("k"), "c", "b").prepare(), all)
	for _, millis := range []int64{1200, 3599, 1} {
		if c.wait(millis); millis == 1200 {
			c.in("c", "a late attempt reserves for longer", all)
		}
		c.in("c", "a part in its range", c.begin(setIfAbsent("l"), "c", "b").prepare())
	}
}

func pauses(t *w.Transcript) {
	c := start(t, 1, 1)
	x := c.begin(setIfAbsent("k"), "a", "b")
	c.in("a", "before", kv.Grant{ID: 1, TTL: 2}, leased("held", 1), x.prepare())
	c.wait(1000)
	c.in("a", "pause", kv.Pause{Token: 1}, kv.Pause{Token: 2}, w.Put("other", "1"), kv.Revoke{ID: 1}, c.begin(setIfAbsent("l"), "a", "b").prepare())
	c.in("b", "a prepared part commits", x.prepare())
	c.in("a", "one resumes", all, kv.Pause{Token: 1, Resume: true}, w.Put("other", "1"))
	c.wait(500)
	c.in("a", "both resume", kv.Pause{Token: 2, Resume: true}, w.Put("other", "1"), kv.Pause{Token: 3})
	c.wait(2000)
	c.in("a", "after the rest", all, kv.Pause{Token: 3})
	for _, millis := range []int64{twophase.MaxPause - 1, 1, 11_000} {
		c.wait(millis)
		c.in("a", "it ends by itself", w.Put("other", "2"))
	}

	c.in("c", "a lease", kv.Grant{ID: 1, TTL: 2}, leased("held", 1))
	c.wait(1000)
	c.in("c", "pause", kv.Pause{Token: 4})
	for _, millis := range []int64{1500, 500} {
		c.wait(millis)
		c.in("c", "the lease expires after the pause", all)
	}

	c.in("d", "drain", kv.Pause{Token: 5, PartsOnly: true}, w.Put("other", "1"))
	for _, millis := range []int64{twophase.MaxDrain - 1, 1} {
		c.wait(millis)
		c.in("d", "a part after the drain", c.begin(setIfAbsent("k"), "d", "b").prepare(), kv.Pause{Token: 6, PartsOnly: true})
	}
}

// holds has a backup keep new parts away until the locks have ended.
func holds(t *w.Transcript) {
	c := start(t, 1, 1)
	x := c.begin(setIfAbsent("k"), "a", "b")
	c.in("a", "prepare", x.prepare())
	c.control("without the right", w.Caller, &control.HoldParts{Token: 1, Millis: 1000})
	c.control("hold", w.Operator, &control.HoldParts{Token: 1, Millis: 1000})
	c.in("b", "held", x.prepare(), w.Put("other", "1"))
	c.control("release", w.Operator, &control.HoldParts{Token: 1})
	c.in("b", "released", x.prepare(), all)
	c.control("hold for too long", w.Operator, &control.HoldParts{Token: 2, Millis: 60_000})
	for _, millis := range []int64{control.MaxPartsHold - 1, 1} {
		c.wait(millis)
		c.in("a", "it ends by itself", c.begin(setIfAbsent("k"), "a", "b").prepare())
	}
}

// notices commits across two groups of four, whose members state what the other has said.
func notices(t *w.Transcript) {
	c := start(t, 4, 2)
	away := c.groups[1]
	c.startMove(1)
	c.finishMove(c.replicas, away)
	x := c.begin(setIfAbsent("k"), "home", "default")
	c.notify("before the record", c.keys[0], x, 1, 0, twophase.VoteThen)
	c.in("home", "prepare", x.prepare())
	away.in("default", "prepare", x.prepare())
	c.notify("by a client", w.Caller, x, 1, 0, twophase.VoteThen)
	c.notify("a lie", c.keys[0], x, 1, 0, twophase.Finished)
	c.notify("for a keyspace of another group", c.keys[1], x, 0, 1, twophase.Abort)
	c.notify("one member", c.keys[1], x, 1, 0, twophase.VoteThen)
	c.notify("the same member", c.keys[1], x, 1, 0, twophase.VoteThen)
	c.in("home", "undecided", all)
	c.notify("a second member", c.keys[2], x, 1, 0, twophase.VoteThen)
	c.in("home", "committed", all)
	c.wait(5001 + twophase.Retention + 1000)
	c.in("home", "an open record does not expire", x.cancel())
	for _, key := range away.keys {
		away.in("default", "participant", all)
		away.notify("decision", key, x, 0, 1, twophase.CommitThen)
	}
	for _, key := range c.keys {
		c.notify("finished", key, x, 1, 0, twophase.Finished)
	}
	c.wait(1000)
	c.in("home", "expired", x.cancel())

	y := c.begin(setIfAbsent("k"), "home", "default")
	away.in("default", "prepare", y.prepare())
	for _, key := range away.keys[:2] {
		away.notify("abort", key, y, 0, 1, twophase.Abort)
	}
	away.in("default", "aborted", all)
}

// moveWithLocks moves a prepared participant, which then commits in its new group.
func moveWithLocks(t *w.Transcript) {
	c := start(t, 1, 2)
	away := c.groups[1]
	x := c.begin(setIfAbsent("k"), "home", "default")
	c.in("default", "prepare", x.prepare())
	c.startMove(1)
	c.finishMove(c.replicas, away)
	away.in("default", "locked at the target", all, x.prepare())
	c.in("home", "prepare", x.prepare())
	c.notify("vote", c.keys[0], x, 1, 0, twophase.VoteThen)
	away.notify("decision", away.keys[0], x, 0, 1, twophase.CommitThen)
	c.notify("finished", c.keys[0], x, 1, 0, twophase.Finished)
	away.in("default", "committed", all)
	away.Wait(5000 + twophase.Retention + 1000)
}

// splitWithLocks has one split give up on a lock, and the next one wait for it.
func splitWithLocks(t *w.Transcript) {
	c := start(t, 1, 1)
	parent := c.onlyShard(10, 10)
	x := c.begin(setIfAbsent("k"), parent, "b")
	c.in(parent, "prepare", kv.InShard{Op: x.prepare()})
	for _, patience := range []int64{30_000, 0} {
		c.startSplit(parent, 1)
		c.in(parent, "draining", inShard(c.begin(setIfAbsent("l"), parent, "b").prepare(), w.Put("key0", "changed"))...)
		c.wait(patience)
		c.Note("%d tasks are done", c.state().Status.Task)
	}
	c.notify("vote", c.keys[0], x, 1, 0, twophase.VoteThen)
	c.wait(1000)
	for _, leaf := range c.leaves(parent) {
		c.in(leaf, "leaf", w.Get("k"), w.Get("key0"))
	}
	c.in(parent, "the record stays with the pointer", x.cancel())
}

func deletionWithLocks(t *w.Transcript) {
	c := start(t, 1, 1)
	c.in("a", "before", w.Put("other", "1"))
	x := c.begin(setIfAbsent("k"), "a", "b")
	c.in("a", "prepare", x.prepare())
	c.run("delete", &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("a")})
	c.in("b", "commit", x.prepare())
	c.everywhere(x, "afterwards", all)
}
