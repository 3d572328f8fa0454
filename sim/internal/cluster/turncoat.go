package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// lapse is the behaviour of a node that tells only the lies which its scenario makes up. It is correct otherwise,
// so a group may have any number of those.
const lapse = "lapse"

// The lies that a turncoat tells.
const (
	twoCheckpoints = "two checkpoints"
	falseRoot      = "a false root"
	malformed      = "a malformed message"
	privateProofs  = "another proof for each member" // of group 0, against itself
)

// turncoat is a node that was correct, and now lies until it is convicted or has got rid of its key.
type turncoat struct {
	*node
	lie   string
	group uint64 // in which it lies
	since millis
}

func (w *world) turn(n *node, behaviour, lie string) *turncoat {
	n.liar = &liar{n: n, behaviour: behaviour}
	x := &turncoat{n, lie, pick(w, w.seatsOf(n.id)...).ID, w.now}
	w.logf("node %d turns to %q and %s, in group %d", n.id, behaviour, lie, x.group)
	w.Coverage["liars with "+lie]++
	x.repeat()
	return x
}

func (w *world) seatsOf(id int) []*directory.Group {
	return slices.DeleteFunc(w.truth.dir.LiveGroups(), func(g *directory.Group) bool { return !slices.Contains(g.Seats.Nodes, id) })
}

func (x *turncoat) convicted() bool { return x.w.truth.verdicts.guilty[x.id] != nil }
func (x *turncoat) escaped() bool   { return x.w.truth.dir.Nodes[x.id].Key != x.key }

// repeat lies again and again, because crashes make the members lose their evidence.
func (x *turncoat) repeat() {
	w := x.w
	if x.convicted() || x.escaped() {
		x.falseGroup = nil
		return
	}
	w.after(second/2, x.repeat)
	if x.gone { // its replica has halted on seeing its own lies, but it still has the key
		x.lie = twoCheckpoints
	}
	for _, n := range w.running() {
		if r := n.core.Replica(x.group); r != nil && !r.Host.Plane().Retired() && slices.Contains(r.Config.Members, x.key) {
			x.tell(r.Config, r.Host.Report().Stable)
			return
		}
	}
}

func (x *turncoat) tell(cfg *message.Config, stable message.Seq) {
	w, seat := x.w, slices.Index(cfg.Members, x.key)
	switch x.lie {
	case falseRoot:
		x.falseGroup = &x.group
		w.nudge(x.group)
		if w.now > x.since+2*second && stable > cfg.Base.Seq { // a slow replica signs no checkpoint at all
			w.net.send(x.key, pick(w, w.others(cfg, seat)...), w.inventCheckpoint(cfg, seat, x.key, stable))
		}
	case malformed: // some are too long to travel with a statement
		w.net.send(x.key, pick(w, w.others(cfg, seat)...), signFrame(cfg, seat, x.key, message.KindCheckpoint, make([]byte, pick(w, 3, 5000))))
	case twoCheckpoints:
		others := w.others(cfg, seat)
		for _, to := range others[w.random.IntN(len(others)):] {
			for range 2 {
				w.net.send(x.key, to, w.inventCheckpoint(cfg, seat, x.key, stable+1))
			}
		}
	case privateProofs:
		for _, to := range w.truth.dir.Groups[0].Seats.Members.Keys() {
			m := &control.Accuse{Proof: codec.Encode(w.inventEquivocation(cfg, seat, x.key)), Sponsored: w.truth.dir.Groups[0].Seats.Of(x.key) >= 0}
			w.net.send(x.key, to, control.Packet{Body: m}.Frame(w.cluster()))
		}
	}
}

// nudge has a group order a slot, after which it signs a checkpoint.
func (w *world) nudge(id uint64) {
	if g := w.truth.dir.Group(id); g != nil {
		from := w.nodes[g.Seats.Nodes[0]]
		w.relay(from.key, g, control.EncodeOp(id, &control.Witness{}))
	}
}

// relay submits an operation to a group with a node's key, which needs no running process.
func (w *world) relay(key auth.PublicKey, g *directory.Group, op []byte) {
	q := message.NewRequest(w.first.Config, idealsig.Signer{Key: key}, message.Request{Keyspace: pbft.ClusterKeyspace, Session: w.newSession(), Number: 1}, [][]byte{op})
	f := control.Packet{Group: g.ID, Body: &control.Relay{Request: q.Frame().Raw()}}.Frame(w.cluster())
	for _, member := range g.Seats.Members.Keys() {
		w.net.send(key, member, f)
	}
}

func (w *world) others(cfg *message.Config, seat int) []auth.PublicKey {
	return slices.Delete(slices.Clone(cfg.Members), seat, seat+1)
}

// falsify changes the root of a liar's own checkpoint in its falseGroup, and whenever it repeats that one.
func (a *liar) falsify(f *wire.Frame) *wire.Frame {
	r := a.n.replica(f.Group)
	if message.Kind(f.Kind) != message.KindCheckpoint || r == nil || r.cfg == nil || r.cfg.Epoch != f.Epoch || r.cfg.Members[f.Author] != a.n.key {
		return f
	}
	if digest := f.Digest(); !slices.Contains(a.n.falsified, digest) {
		if a.n.falseGroup == nil || *a.n.falseGroup != f.Group {
			return f
		}
		a.n.falsified = append(a.n.falsified, digest)
	}
	body := slices.Clone(f.Body)
	copy(body[16:], a.n.key[:]) // the root, after the slot and the time
	return wire.EncodeSigned(f.Header, body, a.n.signer().Sign)
}

// askForNewKey has a liar ask for a rotation until it has got it or the operators have stepped in. A member
// of group 0 may use the form of protocol 1.
func (x *turncoat) askForNewKey() {
	w, root := x.w, x.w.truth.dir.Groups[0]
	if x.escaped() || w.truth.verdicts.released[x.id] || len(w.truth.dir.Nodes[x.id].Groups) == 0 {
		return
	}
	op := control.EncodeOp(0, &control.Renew{Renewal: directory.NewRenewal(w.cluster(), x.signer(), x.nextKey)})
	if seat := root.Seats.Of(x.key); seat >= 0 && w.oneIn(2) {
		op = placement.Sign(w.cluster(), root.Seats.Members.Replace(seat, identity(x.id, x.nextKey.Public()).Node), x.signer(), x.nextKey)
	}
	if w.relay(x.key, root, op); x.convicted() {
		w.Coverage["rotations asked for after a conviction"]++
	}
	w.after(second/2, x.askForNewKey)
}

// signFrame signs a frame of a seat with a key, which need not be that seat's.
func signFrame(cfg *message.Config, seat int, key auth.PublicKey, kind message.Kind, body []byte) *wire.Frame {
	h := wire.Header{Kind: uint8(kind), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(seat)}
	return wire.EncodeSigned(h, body, idealsig.Signer{Key: key}.Sign)
}

func (w *world) inventCheckpoint(cfg *message.Config, seat int, key auth.PublicKey, seq message.Seq) *wire.Frame {
	var body wire.Writer
	root := w.newKey().Key
	body.U64(uint64(seq))
	body.U64(startWall)
	body.Raw(root[:])
	body.Raw(make([]byte, len(wire.Digest{})))
	return signFrame(cfg, seat, key, message.KindCheckpoint, body.B)
}

// inventEquivocation returns a proof against a seat, which is valid if the key is that seat's.
func (w *world) inventEquivocation(cfg *message.Config, seat int, key auth.PublicKey) *directory.LieProof {
	return pairProof(cfg, seat, w.inventCheckpoint(cfg, seat, key, 1), w.inventCheckpoint(cfg, seat, key, 1))
}

func pairProof(cfg *message.Config, seat int, a, b *wire.Frame) *directory.LieProof {
	if x, y := a.Digest(), b.Digest(); string(x[:]) > string(y[:]) {
		a, b = b, a
	}
	return directory.NewLieProof(&message.Evidence{Charge: message.ChargeEquivocation, Culprit: seat, Frames: []*wire.Frame{a, b}}, cfg)
}
