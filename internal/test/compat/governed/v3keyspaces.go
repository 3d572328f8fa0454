package governed

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// root returns the header and the keyspace of the first root of a table.
func root(roots int) (shard.Header, string) {
	table := shard.Table{Home: "default/tables/orders/", ID: "abcdefghijkl", Roots: roots, Separator: "/", RouteDepth: 1}
	return shard.Header{Table: table}, table.RootNames()[0]
}

func inShard(ops ...kv.Op) (wrapped []kv.Op) {
	for _, op := range ops {
		wrapped = append(wrapped, kv.InShard{Op: op})
	}
	return wrapped
}

// onlyShard creates a table of one shard, and fills it.
func (c *cluster) onlyShard(keys, size int) (keyspace string) {
	header, keyspace := root(1)
	c.in(keyspace, "header", kv.InitShard{Header: header.Encode()})
	c.fill(keys, size)
	return keyspace
}

func (c *cluster) startSplit(keyspace string, levels uint8) {
	c.plan("split", &directory.StartSplit{After: c.state().Status.Task,
		Split: directory.Split{{Key: directory.KeyOf([]byte(keyspace)), Levels: levels, Finding: directory.ShardTooLarge}}})
}

// leaves follows the pointers below a shard.
func (c *cluster) leaves(keyspace string) []string {
	reply, _ := c.in(keyspace, "header of "+keyspace, kv.GetShard{}).Reply.(kv.ShardReply)
	if header, _ := shard.Decode(reply.Header); header.IsPointer() {
		return append(c.leaves(header.Children[0]), c.leaves(header.Children[1])...)
	}
	return []string{keyspace}
}

func shardHeaders(t *w.Transcript) {
	c := start(t, 1, 1)
	header, keyspace := root(2)
	c.in("default", "no shard", kv.GetShard{}, kv.InShard{Op: all}, kv.InitShard{Header: header.Encode()}, kv.InitShard{Header: []byte{1}})
	other := header
	other.Separator = ":"
	c.in(keyspace, "header", kv.InitShard{Header: header.Encode()}, kv.InitShard{Header: header.Encode()}, kv.InitShard{Header: other.Encode()}, kv.GetShard{})
	for i := range 4 {
		key := fmt.Sprint("route", i, "/key")
		c.in(keyspace, "wrapped "+key, inShard(w.Put(key, "1"), w.Get(key), kv.DeleteRange{Interval: kv.Prefix([]byte(key))})...)
		c.in(keyspace, "plain "+key, w.Put(key, "2"), w.Get(key))
	}
	c.in(keyspace, "scan", kv.InShard{Op: all})
}

// split takes several steps, and divides a shard with history, a lease and a user into four.
func split(t *w.Transcript) {
	c := start(t, 1, 1)
	parent := c.onlyShard(24, 50<<10)
	c.in(parent, "before", kv.Grant{ID: 1, TTL: 5}, leased("held", 1), w.Put("key0", "changed"), kv.DeleteRange{Interval: kv.Key([]byte("key1"))},
		kv.Access{Do: kv.UserAdd, User: "ann"}, kv.InShard{Op: w.Put("last", "1")})
	client := c.Client
	c.stable = nil
	c.startSplit(parent, 2)
	for _, e := range c.stable {
		c.Note("slot %d had root %x", e.Seq, e.Digest[:12])
	}
	c.Client = client
	c.Repeat("repeated at the pointer", kv.InShard{Op: w.Put("last", "1")})
	changes := kv.Changes{From: kv.Position{Revision: 26}, To: 29}
	c.in(parent, "at the pointer", kv.InShard{Op: w.Put("a", "1")}, all, changes, kv.InShard{Op: kv.Access{Do: kv.UserList}, EvenIfSplit: true})
	leaves := c.leaves(parent)
	for _, leaf := range leaves {
		c.in(leaf, "leaf", inShard(kv.Range{Interval: w.Everything, KeysOnly: true}, kv.Range{Interval: kv.Key([]byte("key1")), Revision: 20, KeysOnly: true},
			changes, kv.Access{Do: kv.UserList}, w.Put("a", "1"))...)
	}
	for range 6 {
		c.wait(1000)
	}
	for _, leaf := range leaves {
		c.in(leaf, "after the lease", w.Get("held"), kv.Leases{})
	}
	c.control("list", w.Caller, &control.ListKeyspaces{})
}

func history(t *w.Transcript) {
	c := start(t, 1, 1)
	c.set(directory.HistoryName, "10s")
	keyspace := c.onlyShard(100, 1)
	c.in("default", "no shard", w.Put("a", "1"), w.Put("a", "2"))
	oldest := kv.Range{Interval: w.Everything, Revision: 2, CountOnly: true}
	for _, millis := range []int64{9999, 1, 9999, 1, 10_000, 10_000} {
		c.wait(millis)
		c.in(keyspace, "old revision", oldest, w.Put("key0", fmt.Sprint(millis)))
	}
	c.in("default", "keeps its history", oldest)
	c.set(directory.HistoryName, "0")
	last := c.in(keyspace, "for ever", w.Put("key0", "kept"))
	for range 3 {
		c.wait(10_000)
		c.in(keyspace, "still there", w.Put("key0", "later"), kv.Range{Interval: w.Everything, Revision: last.Revision, CountOnly: true})
	}
}

func drop(t *w.Transcript) {
	c := start(t, 1, 1)
	c.fill(50, 10)
	c.in("default", "drop", kv.Grant{ID: 1, TTL: 60}, leased("held", 1), kv.Drop{Revision: 5}, kv.Drop{Revision: 52}, all, kv.Leases{}, w.Put("a", "new"))
	c.in("default", "drop and lock", kv.Drop{Lock: true}, all, w.Put("a", "1"), kv.Access{Do: kv.AccessStatus})
	c.control("list", w.Caller, &control.ListKeyspaces{})
	c.run("reset access", &directory.RunTask{Kind: directory.ResetAccess, Keyspace: []byte("default")})
	c.in("default", "after the reset", w.Put("a", "1"), all)
}

func skip(t *w.Transcript) {
	c := start(t, 1, 1)
	c.in("default", "skip", w.Put("a", "1"), w.Put("a", "2"), kv.Skip{Revision: 2}, kv.Skip{Revision: 100}, w.Put("a", "3"))
	for _, revision := range []int64{2, 3, 4, 99, 100, 101} {
		c.in("default", fmt.Sprint("at revision ", revision), kv.Range{Interval: w.Everything, Revision: revision}, kv.Changes{From: kv.Position{Revision: revision}, To: 101})
	}
	c.many("more gaps than are kept", 70, func(i int) kv.Op { return kv.Skip{Revision: int64(200 + 10*i)} })
	c.in("default", "compact", kv.Compact{Revision: 50}, kv.Compact{Revision: 300}, kv.Skip{Revision: 1000})
}

// restoreStep records the result of one step of a restore.
func (c *cluster) restoreStep(name string, by auth.Signer, op control.Op) {
	c.as(by, func() {
		c.Post(control.EncodeOp(0, op))
		p := c.Reply()
		var result control.RestoreResult
		if list, err := message.DecodeResults(p.Result, 1); err != nil || codec.Decode(list[0], &result) != nil {
			c.T.Fatalf("%s: the reply is %v", name, p.Status)
		}
		c.Note("%s: %x stage %d, %d pages, %q", name, p.Digest[:8], result.Stage, result.Pages, result.Refusal)
	})
}

// savedKeyspace is the rows that are to replace a target. One of them spans both pages.
type savedKeyspace struct {
	target, first, last []byte
	link                wire.Digest // of the last page
	plan                merkle.List
}

func (s savedKeyspace) command() *directory.RestoreKeyspaces {
	return &directory.RestoreKeyspaces{Target: s.target, Plan: s.plan.Root(), Source: []byte("source"), Taken: "2027-01-15T08:00:00Z"}
}

// saveSource fills the keyspaces "source" and "default", and saves the first in place of the second.
func (c *cluster) saveSource() savedKeyspace {
	c.in("source", "saved", w.Put("a", "saved"), kv.Grant{ID: 1, TTL: 5}, leased("held", 1), w.Put("b", strings.Repeat("v", 100)))
	c.in("default", "replaced", w.Put("a", "replaced"), w.Put("c", "replaced"))
	return c.save()
}

// save takes the rows of the keyspace "source", for a restore into "default".
func (c *cluster) save() savedKeyspace {
	target := []byte("default")
	var rows control.RestorePage
	saved, _ := c.Host().Plane().Keyspace([]byte("source"))
	saved.Scan(nil, nil, func(key, value []byte) bool {
		rows = append(rows, control.RestoreRow{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		return true
	})
	first := codec.Encode(&control.RestorePage{{Key: rows[0].Key, Value: rows[0].Value[:1], Continued: true}})
	rows[0].Value = rows[0].Value[1:]
	last := codec.Encode(&rows)
	link := control.PageLink(sha256.Sum256(last), wire.Digest{})
	plan := merkle.List{{Name: target, Digest: control.PageLink(sha256.Sum256(first), link)}}
	return savedKeyspace{target, first, last, link, plan}
}

func restore(t *w.Transcript) {
	c := start(t, 1, 1)
	saved := c.saveSource()
	target, first, last, link, plan := saved.target, saved.first, saved.last, saved.link, saved.plan
	for _, end := range []control.RestoreStep{control.RestoreCancel, control.RestoreFinish} {
		c.run("approve", saved.command())
		id := c.directory().Head.LastCommand
		begin := &control.Restore{Keyspace: target, Step: control.RestoreBegin, ID: id, Link: plan[0].Digest, Proof: plan.Prove(0)}
		c.restoreStep("by a client", w.Caller, begin)
		c.restoreStep("not approved", w.Operator, &control.Restore{Keyspace: target, Step: control.RestoreBegin, ID: id, Link: link, Proof: begin.Proof})
		c.restoreStep("begin", w.Operator, begin)
		c.restoreStep("out of order", w.Operator, &control.Restore{Keyspace: target, Step: control.RestoreLoad, ID: id, Page: last})
		c.restoreStep("first page", w.Operator, &control.Restore{Keyspace: target, Step: control.RestoreLoad, ID: id, Link: link, Page: first})
		c.restoreStep("too early", w.Operator, &control.Restore{Keyspace: target, Step: control.RestoreFinish, ID: id})
		c.restoreStep("last page", w.Operator, &control.Restore{Keyspace: target, Step: control.RestoreLoad, ID: id, Page: last})
		c.restoreStep("end", w.Operator, &control.Restore{Keyspace: target, Step: end, ID: id})
		c.control("report the end", w.Operator, &control.RestoreEnded{ID: id, Cancelled: end == control.RestoreCancel})
		c.in("default", "afterwards", all, kv.TimeToLive{ID: 1}, w.Put("d", "new"))
	}
}
