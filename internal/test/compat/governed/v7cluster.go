package governed

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// rollbacks has a quorum state two rollbacks at the same agreed time.
func rollbacks(t *w.Transcript) {
	c := start(t, 4, 1)
	c.in("other", "before", w.Put("a", "1"))
	c.in("default", "before", w.Put("a", "1"), w.Put("a", "2"))
	before := c.Client
	for number := range uint64(2) {
		st := control.NewStatement(control.TopicRollback, 0, 1+number, nil)
		c.say("by a client", w.Caller, 0, st)
		for _, key := range c.keys {
			c.say("roll back", key, 0, st)
			c.in("default", "the present and an old revision", all, kv.Range{Interval: w.Everything, Revision: 2})
		}
	}
	c.Client = before
	c.Repeat("a result from before", w.Put("a", "2"))
	c.in("other", "afterwards", w.Put("a", "2"))
	c.in("new", "afterwards", w.Put("a", "1"))
}

// sealMove starts a move of the keyspace "default", and returns when the directory knows that its source has sealed.
func (c *cluster) sealMove(source, target *replicas) {
	c.startMove(target.Config.Group)
	c.copyWhile(source, directory.Sending, source, target)
	c.relay()
}

// replaceGroup replaces a group of one by a successor on node 0, and returns the successor's ID.
func (c *cluster) replaceGroup(id uint64, lossy bool) uint64 {
	c.run("condemn", &directory.Condemn{Group: id})
	g := c.directory().Group(id)
	member := w.Signer(byte(g.Seats.Nodes[0]))
	fence := directory.Signature{Key: member.Public(), Bytes: member.Sign(directory.FenceStatement(id, g.Successor, g.Origin))}
	c.run("refound", &directory.Refound{Group: id, Successor: g.Successor, Nodes: []int{0}, Base: message.Checkpoint{Seq: 1}, Ranges: g.Ranges,
		Fences: []directory.Signature{fence}, Lossy: lossy})
	c.Note("group %d lacks writes of group %d", g.Successor, c.directory().Group(g.Successor).LostFrom)
	return g.Successor
}

// lostTarget rebuilds the target of a sealed move without its writes, so the source's revisions jump.
func lostTarget(t *w.Transcript) {
	c := start(t, 1, 2)
	c.in("staying", "before", w.Put("a", "1"))
	c.in("default", "before", w.Put("a", "1"))
	c.sealMove(c.groups[0], c.groups[1])
	c.replaceGroup(1, true)
	c.in("default", "back at the source", all, kv.Range{Interval: w.Everything, Revision: 2}, w.Put("a", "2"))
	c.in("staying", "afterwards", w.Put("a", "2"))
}

// targetLostTwice rebuilds such a target a second time, while its source is lost too.
func targetLostTwice(t *w.Transcript) {
	c := start(t, 1, 3)
	c.in("default", "before", w.Put("a", "1"))
	c.startMove(1)
	c.finishMove(c.groups[0], c.groups[1])
	c.sealMove(c.groups[1], c.groups[2])
	c.run("condemn the source", &directory.Condemn{Group: 1})
	c.replaceGroup(c.replaceGroup(2, true), false)
}

// replacementRecords lets a spare node rotate its key before and after operators replace it.
func replacementRecords(t *w.Transcript) {
	c := start(t, 4, 1)
	c.run("add", &directory.AddNodes{Nodes: []directory.Identity{identity(4)}})
	note := func() { c.Note("operators have replaced it: %t", c.directory().ReplacedAfter(4, 0)) }
	rotate := func(from, to byte) {
		c.askForKey("rotate", from, to)
		for _, st := range c.state().Rotations(c.Host().Plane().Env()) {
			for _, key := range c.keys {
				c.say("allow it", key, 0, st)
			}
		}
		c.Note("the node has its new key: %t", c.directory().Node(4).Key == w.Signer(to).Public())
		note()
	}
	rotate(4, 30)
	for _, key := range []int{31, 32} {
		c.run("replace", &directory.ReplaceNode{ID: 4, With: identity(key)})
		note()
	}
	rotate(32, 33)
}

// fittedPages moves a keyspace over a link whose rate rises and falls. The times are those of one page.
func fittedPages(t *w.Transcript) {
	c := start(t, 1, 2)
	source, target := c.groups[0], c.groups[1]
	c.set("move-page-bytes", "128KiB")
	c.relay()
	c.fill(600, 4000)
	c.startMove(1)
	for _, millis := range []int64{500, 500, 20, 1000, 10_000, 10_000, 10_000} {
		for range control.Window {
			t.Wall += millis
			copyPage(source, target)
		}
		last := control.PageNumber(1, target.state().Progress().Pages+control.Window)
		c.Note("after pages of %d ms, the newest has %d bytes", millis, len(group.Page(source.Host().Plane().Env(), last)))
	}
	c.finishMove(source, target)
	target.in("default", "at the target", kv.Range{Interval: w.Everything, CountOnly: true})
}

// sealedWindow moves less than a page of the setting's size, but more than a window of the first pages.
func sealedWindow(t *w.Transcript) {
	c := start(t, 1, 2)
	source, target := c.groups[0], c.groups[1]
	c.fill(50, 4000)
	c.startMove(1)
	c.copyWhile(source, directory.Sending, source, target)
	c.Note("sealed after %d pages", target.state().Progress().Pages)
	c.finishMove(source, target)
}
