package multihost

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// joiner follows a group's closings until they give this node a seat. Before a planned
// change it is the learner, and copies the state first.
type joiner struct {
	group uint64
	epoch *directory.Epoch // the newest that is verified
	poll  backoff

	learner   *host.Learner // in learning; nil if there is none
	learning  *directory.Epoch
	resources Resources
	stable    *message.Stable // the newest of that epoch
	record    []byte          // of that checkpoint
	copied    int64           // the most that the learner has had
	speaker   speaker
}

func (n *Node) joiner(group uint64) *joiner {
	if at := slices.IndexFunc(n.joiners, func(j *joiner) bool { return j.group == group }); at >= 0 {
		return n.joiners[at]
	}
	return nil
}

func (j *joiner) closeLearner() {
	if j.learner != nil {
		j.resources.Close(j.learner.Close)
		j.learner, j.stable, j.record = nil, nil, nil
	}
}

// advanceJoiner takes the next step and reports whether the joiner is still needed.
func (n *Node) advanceJoiner(j *joiner) bool {
	g := n.dir.Group(j.group)
	if !n.invited(g) {
		j.closeLearner()
		n.unused[j.group] = 0
		return false
	}
	known, recorded := j.epoch.Config.Epoch, g.Seats.Members.Epoch
	switch {
	case known < recorded:
	case !g.Precedes(j.epoch):
		j.closeLearner() // retired keys have forged a chain
		j.epoch = g.Origin.Epoch(n.cluster, g.ID)
	case slices.Contains(j.epoch.Config.Members, n.key) && known >= n.floors[g.ID]:
		n.join(j, g)
		return false
	case known == recorded && !g.Orders.Step.Urgent && g.Seats.Of(n.key) < 0:
		n.learn(j, g.Orders.Step.Number)
	}
	if j.poll.due(&n.clock, second/10) {
		n.out.multicast(g.Seats.Members, g.ID, &control.GetCheckpoint{Epoch: j.epoch.Config.Epoch})
	}
	return true
}

// join logs that the node takes its seat. The host starts once that is durable, because
// a first vote does not wait for a sync [I16].
func (n *Node) join(j *joiner, g *directory.Group) {
	h := History{Joined: &Joined{Origin: g.Origin, Closings: directory.Closings{List: j.epoch.Chain}}}
	if j.learner != nil {
		h.Records = j.learner.Handover()
	}
	j.closeLearner()
	r := n.addReplica(g.ID, h)
	r.joinedAt = n.appendOwn(h.Joined.record(g.ID))
	for _, record := range h.Records {
		r.joinedAt = n.appendOwn(wrap(g.ID, record))
	}
}

// learn keeps the learner near the stable checkpoint, and tells the group when it is.
func (n *Node) learn(j *joiner, step uint64) {
	if j.learner != nil && j.learning.Config != j.epoch.Config {
		j.closeLearner()
	}
	if j.learner == nil {
		n.err = cmp.Or(n.err, n.openLearner(j))
		return
	}
	j.copied = max(j.copied, int64(min(j.learner.Copy().Bytes, directory.MaxFigure)))
	if j.stable == nil || !n.takesCopies() {
		return
	}
	if held := j.learner.Held(); held.Seq == 0 || j.stable.Time-held.Time > group.ReadyFor {
		j.learner.Fetch(j.stable)
		j.learner.Tick(n.clock.now)
		n.clock.reached(n.clock.now + 1)
	} else if ready := control.NewStatement(control.TopicReady, 0, step, nil); j.speaker.due(&n.clock, &ready) {
		n.out.submit(&j.speaker, j.epoch, ready)
	}
}

func (n *Node) openLearner(j *joiner) (err error) {
	if j.resources, err = n.o.Driver.Open(j.epoch.Config.At(0)); errors.Is(err, ErrStoreBusy) {
		return nil
	} else if err != nil {
		return err
	}
	o := j.resources.Options()
	o.Config, o.Outbox, j.learning = j.epoch.Config, outbox{n.o.Driver, j.epoch.Members.Nodes}, j.epoch
	o.Signer = n.o.Signer
	if j.learner, err = host.OpenLearner(o, n.boot); err != nil {
		j.resources.Close(func() {})
		return err
	}
	j.learner.ShareCopies(&n.copies)
	return nil
}

// Copy returns how far the node has come in copying a group's state, as a learner or as a member.
func (n *Node) Copy(group uint64) control.Copy {
	if r := n.Replica(group); r != nil {
		return r.Host.Plane().Copy()
	}
	if j := n.joiner(group); j != nil && j.learner != nil {
		return j.learner.Copy()
	}
	return control.Copy{}
}

// take reads a member's answer and reports whether it had news.
func (j *joiner) take(m *control.Checkpoint, v auth.Verifier) (news bool) {
	before := j.epoch.Config
	if j.epoch = j.epoch.Follow(m.Closings, v); j.epoch.Config != before {
		return true
	}
	if j.learner == nil || m.Certificate.Epoch != j.learning.Config.Epoch || bytes.Equal(m.Certificate.Record, j.record) {
		return false
	}
	s, err := m.Certificate.Verify(j.learning.Config, v)
	if news = err == nil && (j.stable == nil || s.Seq > j.stable.Seq); news {
		j.stable, j.record = s, m.Certificate.Record
	}
	return news
}
