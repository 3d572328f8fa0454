package sim

import (
	"bytes"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// court holds evidence against the run (I6). What replicas record must be
// proven, and true; a prosecutor makes every charge that it can think of out of
// what correct replicas send, and none may be proven; and whoever told two
// correct replicas two stories must be on record. Its size is bounded by the
// run's.
type court struct {
	w        *World
	openers  map[uint64]*message.Opener    // by epoch
	changes  map[wire.Digest]*wire.Frame   // view-changes that anyone sent
	contents map[wire.Digest]*wire.Frame   // batches and requests
	last     map[ballot]*wire.Frame        // of correct replicas, the newest of each kind: seq and view are 0
	roots    map[message.Seq][]*wire.Frame // their checkpoints by slot, each author once
	cert     []*wire.Frame                 // the newest q of them of one slot
	told     map[ballot]telling            // of Byzantine authors: what a correct replica heard first
	twofold  []bool                        // by replica: two correct ones heard different votes of it
	recorded []bool                        // by replica: a correct one has signed evidence against it
}

// telling is a vote as one replica heard it.
type telling struct {
	to   int
	body []byte
}

func newCourt(w *World) court {
	return court{w: w, openers: map[uint64]*message.Opener{}, changes: map[wire.Digest]*wire.Frame{},
		contents: map[wire.Digest]*wire.Frame{}, last: map[ballot]*wire.Frame{}, roots: map[message.Seq][]*wire.Frame{},
		told: map[ballot]telling{}, twofold: make([]bool, w.plan.n), recorded: make([]bool, w.plan.n)}
}

// opener verifies what is of a frame's epoch.
func (c *court) opener(f *wire.Frame) *message.Opener {
	cfg := c.w.of(f)
	o := c.openers[cfg.Epoch]
	if o == nil {
		o = message.NewOpener(cfg, c.w.verifier)
		c.openers[cfg.Epoch] = o
	}
	return o
}

// record judges an item that a replica, correct or not, has recorded. The word
// of a Byzantine one counts for nothing, its frames do.
func (c *court) record(n *node, e *message.Evidence) {
	err := c.opener(e.Frames[0]).Verify(e)
	if n.correct() && err != nil && e.Charge.Signed() {
		c.w.violate(n, "I6", "recorded evidence of "+e.Charge.String()+" that does not hold: "+err.Error())
	}
	if c.w.nodes[e.Culprit].correct() && (n.correct() || err == nil) {
		c.w.violate(n, "I6", "accuses the correct replica "+strconv.Itoa(e.Culprit)+" of "+e.Charge.String())
	}
	if again, err := message.DecodeEvidence(e.Encode()); err != nil || again.ID() != e.ID() {
		c.w.violate(n, "I6", "evidence of "+e.Charge.String()+" does not survive its encoding")
	}
	if n.correct() && e.Charge.Signed() {
		c.recorded[e.Culprit] = true
	}
}

// noted keeps what anyone sends and what charges are made of.
func (c *court) noted(f *wire.Frame) {
	switch message.Kind(f.Kind) {
	case message.KindViewChange:
		c.changes[f.Digest()] = f
	case message.KindBatch, message.KindRequest:
		c.contents[f.Digest()] = f
	}
}

// heard notes a vote that reaches a correct replica.
func (c *court) heard(n *node, f *wire.Frame) {
	kind, author := message.Kind(f.Kind), int(f.Author)
	if !n.correct() || kind != message.KindPrePrepare && kind != message.KindPrepare || author >= len(c.twofold) || c.w.nodes[author].correct() {
		return
	}
	m, err := message.Decode(c.w.of(f), f)
	if err != nil {
		return
	}
	if _, err := c.opener(f).Open(m); err != nil {
		return
	}
	v, _ := m.Vote()
	b := ballot{f.Epoch, f.Author, kind, v.View, v.Seq}
	have, ok := c.told[b]
	if !ok {
		c.told[b] = telling{n.id, f.Body}
	} else if have.to != n.id && !bytes.Equal(have.body, f.Body) {
		c.twofold[author] = true
	}
}

// prosecute makes charges out of a frame that a correct replica sends.
func (c *court) prosecute(f *wire.Frame) {
	kind := message.Kind(f.Kind)
	b := ballot{author: f.Author, kind: kind}
	if have := c.last[b]; have != nil {
		c.charge(message.ChargeEquivocation, have, f)
	}
	c.last[b] = f
	c.charge(message.ChargeEquivocation, f, f)
	c.charge(message.ChargeInvalid, f)
	switch kind {
	case message.KindPrePrepare:
		c.chargeBatch(f)
	case message.KindCheckpoint:
		c.chargeCheckpoint(f)
	case message.KindNewView:
		c.chargeNewView(f)
	}
}

// charge accuses the author of the first frame, in vain.
func (c *court) charge(of message.Charge, frames ...*wire.Frame) {
	e := &message.Evidence{Charge: of, Culprit: int(frames[0].Author), Frames: frames}
	if c.opener(frames[0]).Verify(e) == nil {
		c.w.violate(c.w.nodes[e.Culprit], "I6", "what a correct replica signed convicts it of "+of.String())
	}
}

func (c *court) chargeBatch(f *wire.Frame) {
	batch := c.contents[vote(f).Digest]
	if batch == nil {
		return // the null batch, or one from before
	}
	c.charge(message.ChargeBatch, f, batch)
	m, err := message.Decode(c.w.of(batch), batch)
	if err != nil {
		return
	}
	all := []*wire.Frame{f, batch}
	b, _ := m.Batch()
	for _, d := range b.Requests {
		if q := c.contents[d]; q != nil {
			c.charge(message.ChargeBatch, f, batch, q)
			all = append(all, q)
		}
	}
	c.charge(message.ChargeBatch, all...)
}

// chargeCheckpoint holds a checkpoint against the certificate of its own slot
// and of another.
func (c *court) chargeCheckpoint(f *wire.Frame) {
	r := wire.NewReader(f.Body)
	seq := message.Seq(r.U64())
	list, at := c.roots[seq], 0
	for at < len(list) && list[at].Author < f.Author {
		at++
	}
	if at == len(list) || list[at].Author != f.Author {
		list = append(list[:at:at], append([]*wire.Frame{f}, list[at:]...)...)
		c.roots[seq] = list
	}
	if q := c.w.cfg.Size().Quorum(); len(list) >= q {
		c.cert = list[:q]
	}
	if c.cert != nil {
		c.charge(message.ChargeDiverged, append([]*wire.Frame{f}, c.cert...)...)
	}
	for id := range c.w.cfg.Members {
		if other := c.last[ballot{author: uint16(id), kind: message.KindCheckpoint}]; other != nil && c.cert != nil {
			c.charge(message.ChargeDiverged, append([]*wire.Frame{other}, c.cert...)...)
		}
	}
}

// chargeNewView holds a new-view against each view-change that it names, and
// against all.
func (c *court) chargeNewView(f *wire.Frame) {
	c.charge(message.ChargeNewView, f)
	r := wire.NewReader(f.Body)
	r.U64()
	all := []*wire.Frame{f}
	for range r.U16() {
		r.U16()
		if x := c.changes[r.Digest()]; x != nil {
			c.charge(message.ChargeNewView, f, x)
			all = append(all, x)
		}
	}
	c.charge(message.ChargeNewView, all...)
}

// close asks for those who told two stories. Votes that come too late to matter
// are compared by nobody; where no message is lost, equivocators have none.
func (c *court) close() {
	for id, twice := range c.twofold {
		switch {
		case !twice:
		case c.recorded[id]:
			c.w.mark("two stories, on record")
		default:
			c.w.mark("two stories, not on record")
			if c.w.o.Calm && c.w.nodes[id].kind == "equivocate" {
				c.w.violate(c.w.nodes[id], "I6", "told two correct replicas two stories, and nobody recorded it")
			}
		}
	}
}
