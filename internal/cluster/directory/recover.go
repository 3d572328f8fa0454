package directory

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const recoveryPrefix = 'R' // of rows that exist from protocol 3 on

// MaxRecovered bounds the groups of one Recover.
const MaxRecovered = 1024

func recoveryRow(group uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{recoveryPrefix}, group))
}

// Replacement says from which nodes and on which nodes one group is rebuilt.
type Replacement struct {
	Group     uint64
	Survivors []int // present or next members, whose logs and states are used
	Members   []int // of the new group, by seat
}

// Code implements codec.Value.
func (x *Replacement) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Group)
	codec.List(c, &x.Survivors, 2*quorum.MaxN, codec.Number)
	codec.List(c, &x.Members, quorum.MaxN, codec.Number)
}

// Concessions are what the operators declare and accept for a recovery.
type Concessions struct {
	Destroyed   []int // nodes whose keys will never be used again
	AcceptLoss  bool  // of acknowledged writes
	AcceptEmpty bool  // ranges of which there is no copy
}

// Code implements codec.Value.
func (x *Concessions) Code(c *codec.Coder) {
	codec.List(c, &x.Destroyed, maxNodesAtOnce, codec.Number)
	c.Bools(&x.AcceptLoss, &x.AcceptEmpty)
}

// Recover condemns groups and has new members rebuild them. It names no state: each
// successor starts from the one that enough of its members attest. For a group that is being
// rebuilt already, it replaces the terms.
type Recover struct {
	Groups []Replacement // ascending
	Concessions
	Spare codec.Spare
}

// Tag implements Command.
func (*Recover) Tag() uint8 { return 70 }

// Code implements codec.Value.
func (x *Recover) Code(c *codec.Coder) {
	codec.List(c, &x.Groups, MaxRecovered, (*Replacement).Code)
	x.Concessions.Code(c)
	x.Spare.Code(c)
}

func (x *Recover) String() string {
	var lines []string
	for _, g := range x.Groups {
		lines = append(lines, fmt.Sprintf("Stop group %d for good, and let nodes %v rebuild it from the data of nodes %v.", g.Group, g.Members, g.Survivors))
	}
	if len(x.Destroyed) > 0 {
		lines = append(lines, fmt.Sprintf("Declare that the keys which nodes %v had in those groups are destroyed.", x.Destroyed))
	}
	if x.AcceptLoss {
		lines = append(lines, "Accept that acknowledged writes may be LOST.")
	}
	if x.AcceptEmpty {
		lines = append(lines, "Accept that keyspaces of which there is no copy start EMPTY.")
	}
	return strings.Join(lines, "\n")
}

func (x *Recover) run(d *Directory) error {
	if len(x.Groups) == 0 {
		return errors.New("the command names no group")
	}
	var lost []*Group
	for i, terms := range x.Groups {
		if i > 0 && terms.Group <= x.Groups[i-1].Group {
			return errors.New("the groups of the command do not ascend")
		}
		if !d.Group(terms.Group).Condemned() {
			if err := (&Condemn{Group: terms.Group}).run(d); err != nil {
				return err
			}
		}
		g, r := d.Group(terms.Group), &Recovery{Replacement: terms, Concessions: x.Concessions, Attempt: 1, Started: d.now}
		r.Destroyed = slices.DeleteFunc(slices.Clone(x.Destroyed), func(id int) bool { return !slices.Contains(g.Voters(), id) && !slices.Contains(terms.Members, id) })
		if err := cmp.Or(r.checkSurvivors(g), r.checkMembers(d, g)); err != nil {
			return err
		}
		if earlier := d.recovery(g.ID); earlier != nil {
			r.Attempt += earlier.Attempt
		}
		d.put(recoveryRow(g.ID), r)
		lost = append(lost, g)
	}
	for _, id := range x.Destroyed {
		one, n := &Refound{Destroyed: []int{id}}, d.Node(id)
		if n == nil {
			return fmt.Errorf("there is no node %d; see `tagma node ls`", id)
		}
		if !slices.ContainsFunc(lost, func(g *Group) bool { return !one.Gone(g, n) }) {
			one.evictGone(d, lost[0])
		}
	}
	return nil
}

// Voters returns the nodes that have a seat in the recorded or the next epoch, ascending.
func (g *Group) Voters() []int {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(g.Seats.Nodes, g.Orders.Step.Next.Nodes))))
}

// FencedBy reports whether the group can never form a quorum again once these nodes have
// promised to stop, or are destroyed.
func (g *Group) FencedBy(nodes []int) bool {
	return (&Refound{Destroyed: nodes}).CheckFenced(g, nil) == nil
}

// Recovery is the row of a condemned group that its new members are rebuilding.
type Recovery struct {
	Replacement
	Concessions
	Attempt uint64 // rises with each Recover that names the group
	Started int64  // agreed time of the last

	voted wire.Digest // the Basis of the votes
	votes []vote      // at most one for each member
	spare codec.Spare
}

type vote struct {
	node  int
	state wire.Digest // of the Attestation without its fences
}

// Code implements codec.Value.
func (r *Recovery) Code(c *codec.Coder) {
	r.Replacement.Code(c)
	r.Concessions.Code(c)
	codec.Numbers(c, &r.Attempt)
	codec.Numbers(c, &r.Started)
	codec.Hash(&r.voted, c)
	codec.List(c, &r.votes, quorum.MaxN, func(v *vote, c *codec.Coder) {
		codec.Numbers(c, &v.node)
		codec.Hash(&v.state, c)
	})
	r.spare.Code(c)
}

func (r *Recovery) checkSurvivors(g *Group) error {
	for at, id := range r.Survivors {
		if !slices.Contains(g.Voters(), id) || slices.Index(r.Survivors, id) != at || slices.Contains(r.Destroyed, id) {
			return fmt.Errorf("node %d is not a survivor of group %d; run `tagma recover` again", id, g.ID)
		}
	}
	if !g.FencedBy(slices.Concat(r.Survivors, r.Destroyed)) {
		return fmt.Errorf("group %d could still form a quorum, because too few of nodes %v survive or are declared destroyed; run `tagma recover` again", g.ID, g.Voters())
	}
	return nil
}

// checkMembers lets destroyed nodes hold up to n − q seats, so that a cluster without enough
// other nodes serves again before they are replaced.
func (r *Recovery) checkMembers(d *Directory, old *Group) error {
	size := quorum.Size(d.Head().GroupSize)
	vacant := slices.DeleteFunc(slices.Clone(r.Members), func(id int) bool { return !r.Gone(old, d.Node(id)) || d.Node(id).State == Removed || d.Convicted(id) })
	if len(r.Members) != int(size) || len(r.Members)-len(vacant) < size.Quorum() {
		return fmt.Errorf("the replacement of group %d needs %d members, of which %d are not destroyed", old.ID, size, size.Quorum())
	}
	return d.checkMembers(&Group{ID: old.Successor, Seats: Seats{Nodes: vacant}}, r.Members)
}

// Gone is Refound.Gone.
func (x *Concessions) Gone(old *Group, n *Node) bool {
	return (&Refound{Destroyed: x.Destroyed}).Gone(old, n)
}

// Basis identifies all in the directory that the rebuilt state depends on, apart from convictions.
func (r *Recovery) Basis(g *Group, policy *Policy) wire.Digest {
	var w wire.Writer
	w.U64(r.Attempt)
	w.U64(policy.Number)
	w.Bool(g.Orders.Move.Undecided())
	return sha256.Sum256(codec.Append(w.B, &g.Ranges))
}

// BasisWith adds the convicted survivors to Basis, because their logs do not show that no write is lost.
// forfeits is Snapshot.Forfeits.
func (r *Recovery) BasisWith(g *Group, policy *Policy, forfeits func(node int, group uint64) bool) wire.Digest {
	basis := r.Basis(g, policy)
	for _, id := range r.Survivors {
		if forfeits(id, g.ID) {
			basis = sha256.Sum256(binary.BigEndian.AppendUint64(basis[:], uint64(id)))
		}
	}
	return basis
}

// Buildable reports whether it is settled what a condemned group's successor may own. The
// source of a move waits for the target's decision, or for the target's own recovery.
func (g *Group) Buildable() bool { return !g.Orders.Move.Undecided() || g.Orders.Move.Source != g.ID }

func (d *Directory) recovery(group uint64) *Recovery {
	return decodeRow[Recovery](d.peek(recoveryRow(group)))
}

func (d *Directory) endRecovery(group uint64) {
	if d.recovery(group) != nil {
		d.changed[recoveryRow(group)] = nil
	}
}

// Recovery returns the terms on which a group is being rebuilt, or nil.
func (s *Snapshot) Recovery(group uint64) *Recovery {
	if at, found := slices.BinarySearchFunc(s.Recoveries, group, compareRecovery); found {
		return s.Recoveries[at]
	}
	return nil
}

func compareRecovery(r *Recovery, group uint64) int { return cmp.Compare(r.Group, group) }

// withRecovery returns a copy of an ascending list in which one row has changed.
func withRecovery(list []*Recovery, row Row) []*Recovery {
	at, found := slices.BinarySearchFunc(list, binary.BigEndian.Uint64([]byte(row.Key[1:])), compareRecovery)
	if list = slices.Clone(list); found {
		list = slices.Delete(list, at, at+1)
	}
	if r := decodeRow[Recovery](row.Value); r != nil {
		list = slices.Insert(list, at, r)
	}
	return list
}

// Attestation is a new member's word that it has rebuilt a group and holds the result. Its
// other fields are those of a Refound.
type Attestation struct {
	Group         uint64
	Basis         wire.Digest // Recovery.Basis
	Base          message.Checkpoint
	Ranges, Empty Ranges
	Opened, Lossy bool
	Fences        []Signature
	Spare         codec.Spare
}

// Code implements codec.Value.
func (a *Attestation) Code(c *codec.Coder) {
	codec.Numbers(c, &a.Group)
	codec.Hash(&a.Basis, c)
	codeBase(&a.Base, c)
	a.Ranges.Code(c)
	a.Empty.Code(c)
	c.Bools(&a.Opened, &a.Lossy)
	codec.List(c, &a.Fences, 2*quorum.MaxN, (*Signature).Code)
	a.Spare.Code(c)
}

// Errors of Concessions.Allow.
var (
	ErrLossy = errors.New("acknowledged writes may be lost")
	ErrEmpty = errors.New("no survivor has a certified copy of some keyspaces")
)

// Allow refuses a result that loses more than the operators have accepted.
func (x *Concessions) Allow(a *Attestation) error {
	switch {
	case len(a.Empty) > 0 && !x.AcceptEmpty:
		return ErrEmpty
	case a.Lossy && !x.AcceptLoss:
		return ErrLossy
	}
	return nil
}

// Needed returns how many members must attest one state. Of f+1, a correct one vouches for it. But the other members
// then stop building, and f+1 may be one zone, so from protocol.DurableRecovery on it takes more than may stop.
func (r *Recovery) Needed(version int) int {
	n := quorum.Size(len(r.Members))
	if protocol.Has(version, protocol.DurableRecovery) {
		return n.Outages() + 1
	}
	return n.Weak()
}

// Attest records a new member's result, and founds the successor once the Needed members agree.
// A member has one vote for each basis.
// The vote stays if the founding is refused, and a repetition tries that again.
func (d *Directory) Attest(member auth.PublicKey, a *Attestation, v auth.Verifier) error {
	r, old, use := d.recovery(a.Group), d.Group(a.Group), d.Key(member)
	switch {
	case r == nil:
		return fmt.Errorf("group %d is not being recovered", a.Group)
	case use.Role != NodeKey || use.Retired || !slices.Contains(r.Members, use.Node) || r.Gone(old, d.Node(use.Node)):
		return fmt.Errorf("this key does not rebuild group %d", a.Group)
	case a.Basis != r.BasisWith(old, d.Policy(), d.Forfeits):
		return errors.New("the state was built for an earlier directory")
	}
	x := &Refound{Group: old.ID, Successor: old.Successor, Nodes: r.Members, Base: a.Base, Ranges: a.Ranges, Empty: a.Empty,
		Opened: a.Opened, Lossy: a.Lossy, Fences: a.Fences, Destroyed: r.Destroyed}
	if err := cmp.Or(r.Allow(a), x.CheckFenced(old, v)); err != nil {
		return err
	}
	agreeing := r.vote(use.Node, *a)
	if d.put(recoveryRow(old.ID), r); agreeing < r.Needed(d.Protocol()) {
		return nil
	}
	if at := slices.IndexFunc(r.Members, func(id int) bool { return d.Node(id).State == Removed }); at >= 0 {
		return fmt.Errorf("node %d has been removed; run `tagma recover` again", r.Members[at])
	}
	if at := slices.IndexFunc(r.Members, d.Convicted); at >= 0 {
		return fmt.Errorf("node %d has been convicted of lying; run `tagma recover` again", r.Members[at])
	}
	return d.atomically(func() error {
		d.unsettle()
		return x.found(d, old)
	})
}

// vote returns how many members have voted for the state of an attestation.
func (r *Recovery) vote(node int, a Attestation) (agreeing int) {
	if r.voted != a.Basis {
		r.voted, r.votes = a.Basis, nil
	}
	a.Fences = nil
	state := wire.Digest(sha256.Sum256(codec.Encode(&a)))
	if !slices.ContainsFunc(r.votes, func(v vote) bool { return v.node == node }) {
		r.votes = append(r.votes, vote{node, state})
	}
	for _, v := range r.votes {
		if v.state == state {
			agreeing++
		}
	}
	return agreeing
}
