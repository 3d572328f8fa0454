package governed

import (
	"bytes"
	"crypto/sha256"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/state/storage"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

func (c *cluster) startMove(target uint64) {
	c.run("move", &directory.MoveKeyspace{Keyspace: []byte("default"), Target: target})
	c.relay()
}

// copyPage delivers the next page to the target and acknowledges it at the source.
func copyPage(source, target *replicas) {
	source.witness("acknowledgement", control.TopicAck, 0, deliverPage(source, target), nil)
}

// deliverPage returns the number of the page.
func deliverPage(source, target *replicas) uint64 {
	number := control.PageNumber(source.state().Status.Move, target.state().Progress().Pages+1)
	page := bytes.Clone(group.Page(source.Host().Plane().Env(), number))
	if page == nil {
		source.T.Fatalf("the source has no page %x", number)
	}
	target.witness("page", control.TopicPage, number%control.Window, number, page)
	return number
}

// copyWhile copies pages while a group is in a phase.
func (c *cluster) copyWhile(g *replicas, phase directory.Phase, source, target *replicas) {
	for pages := 0; g.state().Status.Phase == phase; pages++ {
		if copyPage(source, target); pages > 200 {
			c.T.Fatal("the move does not end")
		}
	}
	g.Note("now %v", g.state().Status.Phase)
}

// move takes a keyspace with a lease and a session to another group and back.
func move(t *w.Transcript) {
	c := start(t, 1, 2)
	source, target := c.groups[0], c.groups[1]
	c.set("move-page-bytes", "512")
	c.relay()
	c.fill(20, 30)
	c.Do("before", kv.Grant{ID: 1, TTL: 10}, leased("held", 1), w.Put("longer than a page", strings.Repeat("v", 1200)))
	c.startMove(1)
	copyPage(source, target)
	c.wait(1000)
	last := w.Put("key2", "last")
	c.Do("during the copy", w.Put("key0", "changed"), kv.DeleteRange{Interval: kv.Prefix([]byte("key1"))}, kv.Compact{Revision: 10}, last)
	client := c.Client
	c.copyWhile(source, directory.Sending, source, target)
	c.Do("sealed", w.Get("key0"))
	c.plan("cancel too late", &directory.CancelMove{Number: 1})
	c.wait(2000)
	c.copyWhile(target, directory.Receiving, source, target)
	c.relay()
	target.Client = client
	target.Repeat("repeated at the target", last)
	target.Do("at the target", all, kv.TimeToLive{ID: 1}, w.Put("key3", "new"))
	for range 6 {
		target.Wait(3000)
		target.Do("lease", kv.TimeToLive{ID: 1})
	}
	c.control("list", w.Caller, &control.ListKeyspaces{})
	target.control("list", w.Caller, &control.ListKeyspaces{})
	c.startMove(0)
	c.copyWhile(source, directory.Receiving, target, source)
	c.relay()
	c.Client = target.Client
	c.Do("back", all)
}

// stalledMoves ends moves in every other way.
func stalledMoves(t *w.Transcript) {
	c := start(t, 1, 2)
	source, target := c.groups[0], c.groups[1]
	c.set("move-page-bytes", "256")
	c.relay()
	c.fill(40, 30)
	ended := func(name string) {
		c.relay()
		c.Do(name, w.Put("a", name))
		c.Note("source %v, target %v", source.state().Status.Phase, target.state().Status.Phase)
	}
	c.startMove(1)
	copyPage(source, target)
	c.wait(3_000_000)
	ended("no progress")
	c.plan("cancel", &directory.CancelMove{Number: 1})
	ended("cancelled")

	c.startMove(1)
	target.witness("malformed page", control.TopicPage, 1, control.PageNumber(2, 1), []byte{0xff, 2, 3})
	ended("refused by the target")

	c.plan("move everything", &directory.StartMove{Target: 1, Ranges: directory.Everything()})
	c.relay()
	c.Do("use up the credit", w.Put("large", strings.Repeat("v", 10<<10)), w.Put("b", ""), w.Get("large"), kv.Compact{Revision: 20})
	c.Use(w.Caller, "other")
	c.Do("another keyspace", w.Put("a", ""))
	c.wait(29_999)
	c.wait(1)
	ended("throttled for too long")

	c.wait(600_000)
	c.Do("clocks ahead", w.Put("a", ""))
	c.wait(-600_000)
	c.startMove(1)
	ended("agreed time is ahead")
	c.startMove(1)
	ended("and again")
}

// finishMove copies the remaining pages, and tells the directory.
func (c *cluster) finishMove(source, target *replicas) {
	c.copyWhile(target, directory.Receiving, source, target)
	c.relay()
}

// noteSuccessor records the control rows with which a recovery would replace the group now.
func (c *cluster) noteSuccessor(g *replicas) {
	d, rows := c.directory(), storage.NewMemRows()
	base := group.NewBase(d.Group(g.Config.Group), g.state(), g.Host().Plane().Env())
	e := *g.Host().Plane().Env()
	e.Control = rows
	base.Write(&e, d.Policy)
	rows.Scan(nil, nil, func(key, value []byte) bool {
		digest := sha256.Sum256(value)
		g.Note("successor at time %d: row %x is %x", base.Time, key, digest[:8])
		return true
	})
}

// skewedMove has a target whose clocks are a minute behind those of the source.
func skewedMove(t *w.Transcript) {
	const skew = 60_000
	c := start(t, 1, 2)
	source, target := c.groups[0], c.groups[1]
	c.Do("before", kv.Grant{ID: 1, TTL: 100}, leased("held", 1))
	c.startMove(1)
	for target.state().Status.Phase == directory.Receiving {
		number := deliverPage(source, target)
		t.Wall += skew
		source.witness("acknowledgement", control.TopicAck, 0, number, nil)
		t.Wall -= skew
	}
	for _, millis := range []int64{0, skew - 1, 1} {
		target.Wait(millis)
		target.control("version", w.Caller, &control.Version{})
		target.Note("now %v", target.state().Status.Phase)
	}
	c.relay()
	target.Do("at the target", all, kv.TimeToLive{ID: 1})
}

// quickReturn moves a keyspace back while its lease clock still stands still after the first move.
func quickReturn(t *w.Transcript) {
	c := start(t, 1, 2)
	home, away := c.groups[0], c.groups[1]
	c.Do("before", kv.Grant{ID: 1, TTL: 10}, leased("held", 1))
	c.startMove(1)
	c.finishMove(home, away)
	c.startMove(0)
	c.copyWhile(away, directory.Sending, away, home)
	c.noteSuccessor(away)
	c.finishMove(away, home)
	for range 6 {
		c.Do("lease", kv.TimeToLive{ID: 1})
		c.wait(4000)
	}
}

// condemnedTask condemns a group that has not carried out its task.
func condemnedTask(t *w.Transcript) {
	c := start(t, 1, 2)
	c.Do("before", w.Put("a", "1"))
	c.startMove(1)
	c.finishMove(c.groups[0], c.groups[1])
	c.run("delete", &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("default")})
	c.run("condemn", &directory.Condemn{Group: 1})
}
