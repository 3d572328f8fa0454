package governed

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// accuse has f+1 members of group 0 state a proof against a seat. Members verify a proof before
// they state it, and execution does not, so its two messages need no meaning.
func (c *cluster) accuse(name string, g *replicas, seat int, charge message.Charge) {
	header := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: c.Config.Cluster, Group: g.Config.Group, Epoch: g.Config.Epoch, Author: uint16(seat)}
	e := &message.Evidence{Charge: charge, Culprit: seat}
	for _, body := range []string{"one", "another"} {
		e.Frames = append(e.Frames, wire.EncodeSigned(header, []byte(body), w.Stranger.Sign))
	}
	c.witness(name, control.TopicProof, 0, c.directory().Removals.Convictions+1, codec.Encode(directory.NewLieProof(e, g.Config)))
	c.noteConvictions()
}

func (c *cluster) noteConvictions() {
	d := c.directory()
	for _, x := range d.Convictions() {
		c.Note("conviction %d of node %d is %v, and its removal %v", x.ID, x.Node, x.Ending, d.Removal(x))
	}
}

func (c *cluster) askForKey(name string, old, next byte) {
	c.control(name, w.Caller, &control.Renew{Renewal: directory.NewRenewal(c.Config.Cluster, w.Signer(old), w.Signer(next))})
}

// convictions follows one liar until it has no seat, and ends a conviction in each of the three ways.
func convictions(t *w.Transcript) {
	c := start(t, 4, 2)
	g := c.groups[1]
	c.run("add", &directory.AddNodes{Nodes: []directory.Identity{identity(11), identity(12)}})
	c.askForKey("before the proof", 7, 30)
	c.accuse("equivocation", g, 3, message.ChargeEquivocation)
	c.accuse("the same node again", g, 3, message.ChargeInvalid)
	c.askForKey("after the proof", 7, 30)
	c.accuse("a lie that takes one seat", g, 2, message.ChargeDiverged)
	for _, by := range []byte{100, 101} { // a client and an operator
		c.as(w.Signer(by), func() { c.Send("read the proof", control.EncodeOp(0, &control.GetLieProof{Conviction: 1})) })
	}
	for _, value := range []string{"off", "maybe", "on"} {
		c.set(directory.RemoveLiarsName, value)
		c.witness("start the removal", control.TopicRemoval, 0, c.directory().Removals.Started+1, binary.BigEndian.AppendUint64(nil, 1))
	}
	c.plan("take its seat", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 8}})
	c.noteConvictions()
	c.relay()
	for _, seed := range []byte{11, 4, 5} {
		g.say("ready", w.Signer(seed), 0, control.NewStatement(control.TopicReady, 0, 1, nil))
	}
	c.report(1, directory.Status{Number: c.directory().Group(1).Status.Number + 1, Epoch: 1, Step: 1})
	c.opinion("the liar answers", 7, directory.Up)
	c.Note("it is %v", c.directory().Node(7).State)
	c.run("remove it", &directory.SetNodeState{Nodes: []int{7}, State: directory.Leaving})

	key := w.Node(31).Key
	c.run("pardon", &directory.Pardon{ID: 5, Key: key, Cause: "innocent"}, &directory.Pardon{ID: 6, Key: w.Node(6).Key, Cause: "the same key"},
		&directory.Pardon{ID: 6, Key: key}, &directory.Pardon{ID: 6, Key: key, Cause: "bad memory"})
	c.accuse("in group 0", c.replicas, 3, message.ChargeBatch)
	c.run("replace it", &directory.ReplaceNode{ID: 3, With: identity(23)})
	c.noteConvictions()
	c.noteMessages(&control.Accuse{Proof: []byte("proof"), Sponsored: true})
}

// lesserLies convicts a node that is about to join a group, and one that is evicted and answers again before its pardon.
func lesserLies(t *w.Transcript) {
	c := start(t, 4, 2)
	c.run("add", &directory.AddNodes{Nodes: []directory.Identity{identity(11), identity(12)}})
	c.plan("node 3 is to join", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, 3}})
	c.Note("group 1 wants %v", c.directory().Group(1).Want)
	c.accuse("a false new-view", c.replicas, 3, message.ChargeNewView)
	c.Note("group 1 wants %v", c.directory().Group(1).Want)

	c.accuse("an invalid message", c.groups[1], 1, message.ChargeInvalid)
	c.witness("start the removal", control.TopicRemoval, 0, c.directory().Removals.Started+1, binary.BigEndian.AppendUint64(nil, 2))
	c.set("evict-after", "100s")
	c.opinion("the liar is down", 5, directory.Down)
	c.wait(100_001)
	c.opinion("evict it", 5, directory.Evict)
	c.opinion("it answers", 5, directory.Up)
	c.Note("it is %v", c.directory().Node(5).State)
	c.run("pardon", &directory.Pardon{ID: 5, Key: w.Node(31).Key, Cause: "bad memory"})
	c.Note("it is %v", c.directory().Node(5).State)
	c.noteConvictions()
}

// allowedRotations has a quorum allow a node's new key too slowly, and then in time.
func allowedRotations(t *w.Transcript) {
	c := start(t, 4, 2)
	c.askForKey("ask", 7, 30)
	c.askForKey("ask again", 7, 30)
	for _, st := range c.state().Rotations(c.Host().Plane().Env()) {
		for _, millis := range []int64{60_001, 60_000} {
			c.say("one member", c.keys[0], 0, st)
			c.say("f+1", c.keys[1], 0, st)
			c.wait(millis)
			c.say("a quorum", c.keys[2], 0, st)
			c.Note("the node has its new key: %t", c.directory().Node(7).Key == w.Node(30).Key)
		}
	}
	c.askForKey("with the retired key", 7, 31)
}
