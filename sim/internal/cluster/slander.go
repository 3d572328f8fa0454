package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// slanders are the false proofs against a correct node. Each returns nil if it lacks the material.
var slanders = []struct {
	name  string
	forge func(*victim) *directory.LieProof
}{
	{"forged signatures", func(v *victim) *directory.LieProof { return v.w.inventEquivocation(v.cfg, v.seat, v.w.newKey().Key) }},
	{"messages of two slots", (*victim).twoSlots},
	{"a forged certificate", func(v *victim) *directory.LieProof { return v.outvoted(v.cfg, v.strangers()) }},
	{"other members", (*victim).otherMembers},
	{"another primary", (*victim).otherPrimary},
}

// victim is a correct node in one of its seats, with what it has really signed there.
type victim struct {
	*node
	cfg    *message.Config
	seat   int
	start  directory.EpochStart
	signed []*wire.Frame
}

// noteSigned keeps the last frames that a correct node has signed, for those who would misuse them.
func (n *node) noteSigned(f *wire.Frame) {
	if kind := message.Kind(f.Kind); n.w.truth.verdicts.strict && (kind == message.KindCheckpoint || kind == message.KindPrepare) && !slices.Contains(n.signed, f) {
		n.signed = append(n.signed[max(0, len(n.signed)-63):], f)
	}
}

// victimIn returns a correct node in a group, or nil if it has no replica there now.
func (w *world) victimIn(n *node, g *directory.Group) *victim {
	if n.core == nil || n.lies() {
		return nil
	}
	r := n.core.Replica(g.ID)
	if r == nil || r.Host.Plane().Retired() {
		return nil
	}
	v := &victim{node: n, cfg: r.Config, seat: slices.Index(r.Config.Members, n.key)}
	v.signed = slices.DeleteFunc(slices.Clone(n.signed), func(f *wire.Frame) bool {
		return f.Group != g.ID || f.Epoch != v.cfg.Epoch || int(f.Author) != v.seat
	})
	if chain := r.Host.Closings(); len(chain) > 0 {
		v.start = directory.EpochStart{Before: g.Origin.Members, Closing: directory.Closings{First: v.cfg.Epoch - 1, List: chain[len(chain)-1:]}}
		if len(chain) > 1 {
			var err error
			v.start.Before, err = placement.Decode(chain[len(chain)-2].Next)
			w.check(err)
		}
	}
	return v
}

func (v *victim) ofKind(kind message.Kind) []*wire.Frame {
	return slices.DeleteFunc(slices.Clone(v.signed), func(f *wire.Frame) bool { return message.Kind(f.Kind) != kind })
}

func (v *victim) twoSlots() *directory.LieProof {
	frames := v.ofKind(pick(v.w, message.KindCheckpoint, message.KindPrepare))
	if len(frames) < 2 || frames[0].Digest() == frames[len(frames)-1].Digest() {
		return nil
	}
	return pairProof(v.cfg, v.seat, frames[0], frames[len(frames)-1])
}

func (v *victim) strangers() (keys []auth.PublicKey) {
	for range v.cfg.Members {
		keys = append(keys, v.w.newKey().Key)
	}
	return keys
}

// outvoted opposes the victim's last checkpoint with a false one, which keys sign for the other seats.
func (v *victim) outvoted(cfg *message.Config, keys []auth.PublicKey) *directory.LieProof {
	own := v.ofKind(message.KindCheckpoint)
	if len(own) == 0 {
		return nil
	}
	e := &message.Evidence{Charge: message.ChargeDiverged, Culprit: v.seat, Frames: own[len(own)-1:]}
	body := slices.Clone(e.Frames[0].Body)
	body[16]++ // the root, after the slot and the time
	for seat, key := range keys {
		if seat != v.seat && len(e.Frames) <= cfg.Size().Quorum() {
			e.Frames = append(e.Frames, signFrame(cfg, seat, key, message.KindCheckpoint, body))
		}
	}
	return directory.NewLieProof(e, cfg)
}

// otherMembers has the nodes outside the group pose as its members. Their keys are current.
func (v *victim) otherMembers() *directory.LieProof {
	cfg := *v.cfg
	cfg.Members = slices.Clone(cfg.Members)
	outside := slices.DeleteFunc(slices.Clone(v.w.truth.dir.Nodes), func(n *directory.Node) bool { return slices.Contains(v.cfg.Members, n.Key) })
	for seat := range cfg.Members {
		if seat != v.seat {
			cfg.Members[seat] = outside[seat%len(outside)].Key
		}
	}
	return v.outvoted(&cfg, cfg.Members)
}

// otherPrimary shows a prepare under an offset that makes its author the primary, who signs none.
func (v *victim) otherPrimary() *directory.LieProof {
	own := v.ofKind(message.KindPrepare)
	if len(own) == 0 {
		return nil
	}
	cfg, e := *v.cfg, &message.Evidence{Charge: message.ChargeInvalid, Culprit: v.seat, Frames: own[:1]}
	for view, _ := e.Place(); cfg.Primary(view) != v.seat; {
		cfg.Offset++
	}
	return directory.NewLieProof(e, &cfg)
}

// accuse sends a proof to group 0 in the name of some nodes.
func (w *world) accuse(p *directory.LieProof, start directory.EpochStart, senders ...auth.PublicKey) {
	root := w.truth.dir.Groups[0].Seats
	for _, from := range senders {
		m := &control.Accuse{Proof: codec.Encode(p), Start: start, Sponsored: root.Of(from) >= 0 && w.oneIn(2)}
		for _, to := range root.Members.Keys() {
			w.net.send(from, to, control.Packet{Body: m}.Frame(w.cluster()))
		}
	}
}

// slander accuses a correct node, as all the other members of one of its groups. A liar in group 0
// also states the false proof itself.
func (w *world) slander(liar *node) {
	g := pick(w, w.truth.dir.LiveGroups()...)
	v, how := w.victimIn(w.nodes[pick(w, g.Seats.Nodes...)], g), pick(w, slanders...)
	if v == nil {
		return
	}
	p := how.forge(v)
	if p == nil {
		return
	}
	w.logf("node %d is accused in group %d with %s", v.id, g.ID, how.name)
	w.Coverage["accusations with "+how.name]++
	w.accuse(p, v.start, append(w.others(v.cfg, v.seat), liar.key)...)
	root, counts := w.truth.dir.Groups[0], w.truth.dir.Removals
	if root.Seats.Of(liar.key) >= 0 {
		x := &control.Witness{Epoch: root.Seats.Members.Epoch}
		for seat := range root.Seats.Nodes {
			x.Statements = append(x.Statements, control.NewStatement(control.TopicProof, uint64(seat), counts.Convictions+1, codec.Encode(p)))
		}
		w.relay(liar.key, root, control.EncodeOp(0, x))
		w.Coverage["false proofs stated in group 0"]++
	}
}

// publishKeys rotates the keys of one correct member of a group, or of all but one, and then uses the old ones.
// They make proofs that verify: against themselves, and together against the member that is left.
func (w *world) publishKeys() {
	g := pick(w, w.truth.dir.LiveGroups()...)
	w.nudge(g.ID)
	w.sleep(second + second/2)
	v := w.victimIn(w.nodes[pick(w, g.Seats.Nodes...)], g)
	if v == nil || slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return w.nodes[id].lies() }) {
		return
	}
	retired := w.others(v.cfg, v.seat)[:pick(w, 1, 1, len(v.cfg.Members)-1)]
	for _, key := range retired {
		w.rotate(w.net.node(key).id)
		w.settle()
	}
	sender := w.nodes[v.id].key
	for _, key := range retired {
		w.accuse(w.inventEquivocation(v.cfg, slices.Index(v.cfg.Members, key), key), v.start, sender)
		w.Coverage["proofs by a node's own retired key"]++
	}
	if p := v.outvoted(v.cfg, v.cfg.Members); p != nil && len(retired) > 1 {
		w.accuse(p, v.start, sender)
		w.Coverage["proofs by a quorum of retired keys"]++
	}
	w.sleep(second / 2)
}

// frame has all other members of a group certify a false state against a correct one. They succeed, for that seat.
func (w *world) frame() *node {
	g := pick(w, w.truth.dir.LiveGroups()[1:]...)
	w.nudge(g.ID)
	w.sleep(second + second/2)
	v := w.victimIn(w.nodes[pick(w, g.Seats.Nodes...)], g)
	if v == nil {
		return nil
	}
	p := v.outvoted(v.cfg, v.cfg.Members)
	if p == nil {
		return nil
	}
	v.liar, w.truth.verdicts.framed[v.key] = &liar{n: v.node, behaviour: lapse}, g.ID
	var repeat func()
	repeat = func() {
		if w.truth.verdicts.guilty[v.id] == nil && !v.gone {
			w.accuse(p, v.start, w.others(v.cfg, v.seat)...)
			w.after(second, repeat)
		}
	}
	repeat()
	return v.node
}
