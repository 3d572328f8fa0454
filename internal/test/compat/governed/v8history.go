package governed

import (
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// noteHistory records what a keyspace says about the time that lies so many seconds back.
func (g *replicas) noteHistory(keyspace string, age int64, revisions ...int64) {
	op := kv.GetHistory{At: g.Wall/1000 - age, Revisions: revisions}
	reply := g.in(keyspace, fmt.Sprint("history at ", op.At), op).Reply
	unset := strings.NewReplacer(" SplitMillis:[]", "", " Final:<nil>", "") // fields that only version 9 fills
	g.Note("%s", unset.Replace(fmt.Sprintf("%+v", reply)))
}

// noteUnchanged records UnchangedSince for keys of the keyspace "default".
func (g *replicas) noteUnchanged(revision int64, keys ...string) {
	for _, key := range keys {
		reply, _ := g.in("default", "compare", kv.Txn{Compares: []kv.Compare{kv.UnchangedSince([]byte(key), revision)}}).Reply.(kv.TxnReply)
		g.Note("%s is unchanged since revision %d: %t", key, revision, reply.Succeeded)
	}
}

// timestamps writes in the seconds 0, 1 and 4, and reads that history before and after a compaction.
func timestamps(t *w.Transcript) {
	c := start(t, 1, 1)
	c.noteHistory("default", 0)
	c.in("default", "second 0", w.Put("kept", "1"), w.Put("changed", "1"))
	c.wait(999)
	c.in("default", "still second 0", w.Put("deleted", "1"))
	c.wait(1)
	c.in("default", "second 1", kv.Txn{Then: []kv.Op{w.Put("changed", "2"), kv.DeleteRange{Interval: kv.Key([]byte("deleted"))}}})
	c.wait(3000)
	c.in("default", "second 4", w.Put("last", "1"), kv.Skip{Revision: 10})
	c.wait(1000)
	c.in("default", "a skip without a change", kv.Skip{Revision: 20}, kv.Skip{Revision: 30})
	read := func(ages ...int64) {
		for _, age := range ages {
			c.noteHistory("default", age, 2, 4, 5, 6, 30, 31)
		}
		c.noteUnchanged(4, "kept", "changed", "deleted", "missing")
		c.in("default", "change log", kv.ChangeLog{Keys: w.Everything, From: kv.Position{Revision: 2}, To: 6, Count: 4, Bytes: 1000},
			kv.ChangeLog{Keys: kv.Prefix([]byte("d")), From: kv.Position{Revision: 5, Sub: 1}, To: 6, Count: 9, Bytes: 1})
	}
	read(5, 4, 2, 0)
	c.in("default", "compact", kv.Compact{Revision: 5})
	c.runTimers(5000)
	read(10, 9, 7, 0)
	ranged := kv.UnchangedSince([]byte("a"), 4)
	ranged.End = []byte("z")
	c.in("default", "malformed", kv.GetHistory{At: -1}, kv.GetHistory{Revisions: []int64{3, 2}}, kv.Txn{Compares: []kv.Compare{ranged}})
}

// lineages splits a shard twice, and then rolls its group back.
func lineages(t *w.Transcript) {
	c := start(t, 1, 1)
	parent := c.onlyShard(8, 1)
	c.in(parent, "its children inherit this", kv.SetRetention{Millis: kv.AllHistory})
	c.startSplit(parent, 1)
	child := c.leaves(parent)[0]
	c.wait(1000)
	c.in(child, "between the splits", kv.DeleteRange{Interval: w.Everything})
	c.startSplit(child, 1)
	leaves := c.leaves(parent)
	for _, leaf := range leaves {
		c.noteHistory(leaf, 0, 2, 10)
		c.in(leaf, "leaf", kv.GetRetention{}, kv.ChangeLog{Keys: w.Everything, From: kv.Position{Revision: 2}, To: 9, Count: 9, Bytes: 1000})
	}
	c.witness("roll back", control.TopicRollback, 0, 1, nil)
	c.noteHistory(leaves[0], 0)
}

// blindSpans takes a keyspace through each event that leaves its state at some times unknown.
func blindSpans(t *w.Transcript) {
	c := start(t, 1, 2)
	probe := func(name string) {
		c.wait(2000)
		c.in("default", name, w.Put("b", name))
		c.wait(2000)
		for _, age := range []int64{5, 2, 1} {
			c.noteHistory("default", age)
		}
		c.noteUnchanged(2, "a")
	}
	c.in("default", "before", w.Put("a", "1"))
	c.wait(60_000)
	c.in("default", "the clocks are ahead", w.Put("b", "1"))
	c.wait(-50_000)
	probe("they were set back")
	c.wait(60_000)

	c.sealMove(c.groups[0], c.groups[1])
	c.wait(2000)
	c.replaceGroup(1, true)
	probe("the target of a move was lost")

	saved := c.saveSource()
	c.wait(2000)
	c.run("approve", saved.command())
	id := c.directory().Head.LastCommand
	for _, step := range []control.Restore{{Step: control.RestoreBegin, Link: saved.plan[0].Digest, Proof: saved.plan.Prove(0)},
		{Step: control.RestoreLoad, Link: saved.link, Page: saved.first}, {Step: control.RestoreLoad, Page: saved.last}, {Step: control.RestoreFinish}} {
		step.Keyspace, step.ID = saved.target, id
		c.restoreStep("restore", w.Operator, &step)
	}
	c.control("report the end", w.Operator, &control.RestoreEnded{ID: id})
	probe("it was restored")

	c.run("delete", &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("default")})
	probe("it was deleted")
}

// timesBeforeUpgrade writes a keyspace only under version 7. A move then passes the time of the upgrade on.
func timesBeforeUpgrade(t *w.Transcript) {
	c := startAt(t, withPolicy(protocol.V7).Configure, 1, 1, 2)
	source, target := c.groups[0], c.groups[1]
	c.in("default", "under version 7", w.Put("a", "1"))
	c.wait(2000)
	c.activate(upgradeTo(t, 0))
	c.relay()
	c.wait(2000)
	source.noteHistory("default", 4, 2)
	c.startMove(1)
	c.finishMove(source, target)
	target.in("default", "at the target", w.Put("a", "2"))
	target.noteHistory("default", 4, 2, 3)
	target.noteHistory("default", 1)
}

// shedTombstones leaves a shard idle after a put, and then after a delete.
func shedTombstones(t *w.Transcript) {
	c := start(t, 1, 1)
	c.set(directory.HistoryName, "10s")
	keyspace := c.onlyShard(3, 1)
	for _, last := range []kv.Op{w.Put("key0", "changed"), kv.DeleteRange{Interval: w.Everything}} {
		c.in(keyspace, "the last change", last)
		for range 3 {
			c.runTimers(11_000)
			c.noteHistory(keyspace, 0)
		}
	}
}

// tableHistories writes to a shard under its own period, its stream's, none, and the cluster's.
func tableHistories(t *w.Transcript) {
	c := start(t, 1, 1)
	c.set(directory.HistoryName, "8s")
	c.in("default", "no shard", kv.SetRetention{Millis: kv.MinHistory}, kv.GetRetention{})
	keyspace := c.onlyShard(1, 1)
	c.in(keyspace, "out of range", kv.SetRetention{Millis: kv.MinHistory - 1}, kv.SetRetention{Millis: kv.AllHistory + 1})
	for _, op := range []kv.SetRetention{{Millis: 3000}, {Millis: 48_000, Stream: true}, {Millis: kv.AllHistory}, {Stream: true}, {}} {
		c.Note("%+v", c.in(keyspace, fmt.Sprintf("%+v", op), op, kv.GetRetention{}).Reply)
		for _, millis := range []int64{2000, 2000, 5000, 42_000} {
			c.in(keyspace, "write", w.Put("key0", fmt.Sprint(t.Wall)))
			c.runTimers(millis)
			c.noteHistory(keyspace, 3)
		}
	}
}
