package directory

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file records which nodes have provably lied, and what follows for them.
//
// Evidence names a key in a seat, and a liar can shed both: it rotates its key, wipes its disk, or falls
// silent until it is evicted. So the directory turns a proof into a fact about the node:
//
//  1. Members of group 0 verify the proof (proof.go), and state it. Convict records it, if every key that it
//     relies on is still current.
//  2. While the conviction stands, the node gets no new seat, cannot rotate its key, and does not return from
//     an eviction.
//  3. A removal (removal.go) lets the planner give its seats to other nodes. With its last seat, its key is retired.
//  4. Only the operators end it: they replace the node, remove it, or pardon it. The record and the proof stay.
//
// For example, node 2 signs two proposals for one slot of group 1, and is convicted. It wipes its disk and asks
// for a new key, which is refused. A spare node takes its seats. Later the operators run `tagma node replace 2`,
// and the new host becomes active. The old proof cannot convict it, because that key is retired.
//
// See docs/internals/protocol/convictions.md.

// Keys of rows that exist from protocol 6 on.
const (
	convictionPrefix = 'x' // ID 8: a Conviction
	standingPrefix   = 'y' // node 8: the IDs of its standing convictions
)

// spaceProofs is followed by a proof's digest. Like the history, proofs are no rows of the directory,
// so they reach no node outside group 0.
const spaceProofs = FirstKey + 0x12

// InProofs reports whether a key of a Store holds the proof of a conviction.
func InProofs(key []byte) bool { return key[0] == spaceProofs }

func convictionRow(id uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{convictionPrefix}, id))
}

func standingRow(node int) string {
	return string(binary.BigEndian.AppendUint64([]byte{standingPrefix}, uint64(node)))
}

func proofKey(digest wire.Digest) []byte { return append([]byte{spaceProofs}, digest[:]...) }

// Ending says how the operators have ended a conviction.
type Ending uint8

// Endings.
const (
	Standing Ending = iota // they have not
	EndedByReplacement
	EndedByRemoval
	EndedByPardon
	endingEnd
)

func (e Ending) String() string { return [...]string{"standing", "replaced", "removed", "pardoned"}[e] }

// Conviction is the row of one proven lie. It is never deleted.
type Conviction struct {
	ID      uint64 // rises by one, from 1
	Cluster wire.Digest
	Offence
	Address    string      // that the node had
	Time       int64       // agreed time at which group 0 ordered it
	Proof      wire.Digest // SHA-256 of the encoded LieProof
	ProofBytes int

	RemovalSince int64 // agreed time at which its removal first started; 0: it has not

	Ending  Ending
	EndedAt int64
	Cause   string // that the operators gave for a pardon
	Spare   codec.Spare
}

// Offence says who has lied, how, and in which group.
type Offence struct {
	Node   int            // FormerNode if the lie was told in a cluster from which this one was recovered
	Key    auth.PublicKey // that signed the lie
	Charge message.Charge
	Group  uint64
}

// Code implements codec.Value.
func (x *Conviction) Code(c *codec.Coder) {
	codec.Numbers(c, &x.ID, &x.Group)
	codec.Hash(&x.Cluster, c)
	codec.Numbers(c, &x.Node, &x.ProofBytes)
	codec.Hash(&x.Key, c)
	codec.Enum(c, &x.Charge, message.ChargeJunk)
	codec.Numbers(c, &x.Time, &x.RemovalSince, &x.EndedAt)
	codec.Hash(&x.Proof, c)
	codec.Enum(c, &x.Ending, endingEnd)
	c.Text(&x.Cause, &x.Address)
	x.Spare.Code(c)
}

// Stands reports whether the operators have yet to end the conviction. x may be nil.
func (x *Conviction) Stands() bool { return x != nil && x.Ending == Standing }

// TakesAllSeats reports whether the lie needs nobody's word but the liar's own. Only an equivocation does:
// a wholly corrupt group can certify a false state, a false batch or false members, and so make a correct
// member sign any of the other kinds. Those cost only the seat in that group.
func (o Offence) TakesAllSeats() bool { return o.Charge == message.ChargeEquivocation }

// Takes reports whether the lie costs the node its seat in a group.
func (o Offence) Takes(group uint64) bool { return o.TakesAllSeats() || o.Group == group }

// Covers reports whether a conviction for o leaves nothing for one for another offence to add.
func (o Offence) Covers(other Offence) bool {
	return o.Node == other.Node && (o.TakesAllSeats() || !other.TakesAllSeats() && o.Group == other.Group)
}

// convictionIDs is the row of a node's standing convictions, ascending: one for each seat, and two more.
type convictionIDs []uint64

func (ids *convictionIDs) Code(c *codec.Coder) { codec.List(c, ids, MaxSeats+2, codec.Number) }

// Conviction returns a conviction, or nil.
func (d *Directory) Conviction(id uint64) *Conviction {
	return decodeRow[Conviction](d.peek(convictionRow(id)))
}

// StandingConvictions returns those of a node, oldest first.
func (d *Directory) StandingConvictions(node int) (list []*Conviction) {
	if ids := decodeRow[convictionIDs](d.peek(standingRow(node))); ids != nil {
		for _, id := range *ids {
			list = append(list, d.Conviction(id))
		}
	}
	return list
}

// Convicted reports whether a node has a standing conviction.
func (d *Directory) Convicted(node int) bool { return d.peek(standingRow(node)) != nil }

// Forfeits is Snapshot.Forfeits.
func (d *Directory) Forfeits(node int, group uint64) bool {
	return slices.ContainsFunc(d.StandingConvictions(node), func(x *Conviction) bool { return x.Takes(group) })
}

// ProofOf returns the encoded LieProof of a conviction, or nil.
func (d *Directory) ProofOf(id uint64) (proof []byte) {
	if x := d.Conviction(id); x != nil {
		proof, _ = d.store.Get(proofKey(x.Proof))
	}
	return proof
}

// Conviction returns a conviction, or nil.
func (s *Snapshot) Conviction(id uint64) *Conviction {
	if id >= uint64(len(s.convictions)) {
		return nil
	}
	return s.convictions[id]
}

// Convictions returns all that there have ever been, oldest first.
func (s *Snapshot) Convictions() []*Conviction {
	return slices.DeleteFunc(slices.Clone(s.convictions), func(x *Conviction) bool { return x == nil })
}

// StandingConvictions returns those of a node, oldest first.
func (s *Snapshot) StandingConvictions(node int) (list []*Conviction) {
	if s.Convicted(node) {
		for _, id := range *s.standing[node] {
			list = append(list, s.convictions[id])
		}
	}
	return list
}

// Convicted reports whether a node has a standing conviction.
func (s *Snapshot) Convicted(node int) bool {
	return node >= 0 && node < len(s.standing) && s.standing[node] != nil
}

// Forfeits reports whether a standing conviction takes a node's seat in a group, now or once its removal starts.
func (s *Snapshot) Forfeits(node int, group uint64) bool {
	return slices.ContainsFunc(s.StandingConvictions(node), func(x *Conviction) bool { return x.Takes(group) })
}

// Convict records a proof that a correct member of group 0 has verified. It checks again what can
// have changed since, which needs no signature.
func (d *Directory) Convict(p *LieProof) error {
	if !protocol.Has(d.Protocol(), protocol.Convictions) {
		return errNoConvictions
	}
	offence, err := p.offence(d)
	if err != nil {
		return err
	}
	raw := codec.Encode(p)
	x := &Conviction{Cluster: p.Cluster(), Offence: offence, Address: d.Node(offence.Node).Address, Time: d.now, Proof: p.Digest(), ProofBytes: len(raw)}
	d.store.Set(proofKey(x.Proof), raw)
	d.Note(EventConviction, "Node %d was convicted of lying in group %d: %s. It gets no new seat, and cannot rotate its key.", x.Node, x.Group, chargeTexts[x.Charge])
	d.AddConviction(x)
	return nil
}

// chargeTexts are replicated state, unlike message.Charge.String.
var chargeTexts = [message.ChargeJunk]string{
	message.ChargeEquivocation: "equivocation",
	message.ChargeDiverged:     "diverged checkpoint",
	message.ChargeInvalid:      "invalid message",
	message.ChargeNewView:      "invalid new-view",
	message.ChargeBatch:        "invalid batch",
}

// AddConviction gives a record the next ID and stores it. A recovery calls it for each record of the old
// directory, in order. The node of a standing one must exist.
func (d *Directory) AddConviction(x *Conviction) {
	r := d.Removals()
	r.Convictions++
	x.ID = r.Convictions
	if x.Stands() && x.RemovalSince != 0 && !removalStarted(d.StandingConvictions(x.Node)) {
		r.Nodes++
	}
	d.put(removalsRow, &r)
	d.put(convictionRow(x.ID), x)
	if !x.Stands() {
		return
	}
	ids := append(*cmp.Or(decodeRow[convictionIDs](d.peek(standingRow(x.Node))), &convictionIDs{}), x.ID)
	d.put(standingRow(x.Node), &ids)
	for _, id := range d.Node(x.Node).Groups {
		if g := d.Group(id); !slices.Contains(g.Seats.Nodes, x.Node) { // it was about to join
			g.Want = nil
			d.steer(g)
		}
	}
	d.putNode(d.Node(x.Node))
	d.voidPlans()
	d.unsettle()
}

// settleConvicted is the part of putNode for a node with a standing conviction. Without a seat the node is
// treated like one whose key was destroyed: that key opens nothing, and only a new one brings the node back.
func (d *Directory) settleConvicted(n *Node) {
	switch {
	case n.State == Removed:
		d.endConvictions(n, EndedByRemoval, "")
	case len(n.Groups) == 0 && !n.Destroyed():
		d.Note(EventConviction, "Convicted node %d has no seat left, and its key was retired.", n.ID)
		d.shutOut(n)
		d.retireNodeKey(n)
	}
}

// shutOut marks a node as down and evicted without waiting for the probes. The caller stores the node.
func (d *Directory) shutOut(n *Node) {
	if n.Verdicts, n.DownSince = n.Verdicts+1, cmp.Or(n.DownSince, d.now); n.State == Active {
		n.State = Evicted
	}
}

// endConvictions ends those of a node that stand, if any. The caller stores the node.
func (d *Directory) endConvictions(n *Node, how Ending, cause string) {
	standing, r := d.StandingConvictions(n.ID), d.Removals()
	if len(standing) == 0 {
		return
	}
	if removalStarted(standing) {
		r.Nodes--
	}
	for _, x := range standing {
		x.Ending, x.EndedAt, x.Cause = how, d.now, cause
		d.put(convictionRow(x.ID), x)
		if r.Current == x.ID {
			r.Current = 0
		}
	}
	d.put(removalsRow, &r)
	d.changed[standingRow(n.ID)] = nil
	if n.State == Evicted && n.DownSince == 0 { // it has answered since, and no further probe would change that
		n.State = Active
	}
	d.Note(EventConviction, "The conviction of node %d has ended, because the operators have %s it.", n.ID, how)
}

// errConvicted refuses something to a convicted node.
func errConvicted(id int, refused string) error {
	return fmt.Errorf("node %d is convicted of lying, and %s; see `tagma evidence ls`, and then replace, remove or pardon the node", id, refused)
}

// Pardon ends a node's convictions for a cause that the operators have found and fixed. The node gets a new
// key, and with it an empty log.
type Pardon struct {
	ID    int
	Key   auth.PublicKey
	Cause string
}

// Tag implements Command.
func (*Pardon) Tag() uint8 { return 80 }

// Code implements codec.Value.
func (x *Pardon) Code(c *codec.Coder) {
	codec.Numbers(c, &x.ID)
	codec.Hash(&x.Key, c)
	c.Text(&x.Cause)
}

func (x *Pardon) String() string {
	return fmt.Sprintf("Pardon node %d, which is convicted of lying, for the cause %q. It may hold replicas again, with the new key %s.", x.ID, x.Cause, x.Key)
}

func (x *Pardon) run(d *Directory) error {
	n, err := d.existingNode(x.ID)
	switch {
	case err != nil:
		return err
	case !d.Convicted(n.ID):
		return fmt.Errorf("node %d is not convicted; see `tagma evidence ls`", n.ID)
	case x.Key == n.Key:
		return errors.New("a pardon needs a new key for the node")
	case x.Cause == "":
		return errors.New("a pardon needs the cause of the lie, such as bad memory")
	}
	next := n.Node
	next.Key = x.Key
	d.endConvictions(n, EndedByPardon, x.Cause)
	return d.reidentify(n, next, false)
}
