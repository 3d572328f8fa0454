package twophase

import (
	"math/bits"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// stage is where an open transaction stands in one keyspace.
type stage uint8

const (
	voting     stage = iota // a participant holds its locks, and waits for the decision
	collecting              // the coordinator holds its locks, and waits for the votes
	announcing              // the coordinator has committed, and waits for the participants to finish
	stages
)

// record is an open transaction.
type record struct {
	id    ID // in the row's key
	stage stage
	since int64    // the clocks when the stage began
	holds bool     // the own compares hold and, at the coordinator, those of all votes so far
	peers []string // of the coordinator, the participants; of a participant, the coordinator
	heard peerSet  // the peers whose notice has been applied in this stage

	second int64 // of the own vote or, at the coordinator, of all votes so far; see times.go

	group, epoch uint64  // in which the tallies were made
	tallies      []tally // at most maxTallies for each peer and seat
	spare        codec.Spare

	waitState

	cancelled bool // its client is ending it in this slot; not stored
}

// maxTallies is the number of kinds that go in one direction.
const maxTallies = 6

// waitState is the rest of a record from protocol 4 on, while its part holds locks.
type waitState struct {
	client  [32]byte // zero if the part was prepared earlier
	owner   Owner
	urged   int64 // the clocks at Ledger.urge, or 0
	excused bool  // see Ledger.excuse
	overdue bool  // it counts against MaxOverdue
}

// tally is the members that have stated one notice.
type tally struct {
	peer   uint8
	kind   Kind
	second int64
	seats  quorum.Set
}

func (r *record) Code(c *codec.Coder) {
	codec.Enum(c, &r.stage, stages)
	codec.Numbers(c, &r.since)
	c.Bools(&r.holds)
	r.codePeers(c)
	codec.Numbers(c, &r.group, &r.epoch)
	codec.List(c, &r.tallies, maxTallies*MaxParts*quorum.MaxN, func(t *tally, c *codec.Coder) {
		codec.Enum(c, &t.peer, MaxParts-1)
		codeKind(c, &t.kind, &t.second)
		codec.Numbers(c, &t.seats)
	})
	r.spare.Code(c)
	if c.Optional(r.waitState != waitState{} || r.second != 0) {
		codec.Hash(&r.client, c)
		codec.Numbers(c, &r.owner)
		codec.Numbers(c, &r.urged)
		c.Bools(&r.excused, &r.overdue)
		if c.Optional(r.second != 0) {
			codec.Numbers(c, &r.second)
		}
	}
}

// wide reports whether the record is the coordinator's of a wide transaction.
func (r *record) wide() bool { return len(r.peers) >= NarrowParts }

// codePeers leaves out the names in a wide record. Every statement rewrites a record, so they
// would make a transaction's writes quadratic. They have a row of their own; see Ledger.decodeRecord.
func (r *record) codePeers(c *codec.Coder) {
	inline := &r.peers
	if r.wide() {
		inline = new([]string)
	}
	codec.List(c, inline, NarrowParts-1, codeKeyspace)
	words := r.heard[:1]
	if len(*inline) == 0 {
		words = r.heard[:]
	}
	for i := range words {
		codec.Numbers(c, &words[i])
	}
}

// widePeers is the row that has the names of a wide record's peers.
type widePeers []string

func (p *widePeers) Code(c *codec.Coder) { codec.List(c, p, MaxParts-1, codeKeyspace) }

// peerSet has one bit for each peer of a record.
type peerSet [MaxParts / 64]uint64

func (s *peerSet) add(peer int) { s[peer/64] |= 1 << (peer % 64) }

func (s *peerSet) has(peer int) bool { return s[peer/64]&(1<<(peer%64)) != 0 }

func (s *peerSet) count() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// awaited returns the peers that have not been heard in this stage.
func (r *record) awaited() (peers []string) {
	for i, peer := range r.peers {
		if !r.heard.has(i) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// wants returns the peer that sent a notice, and whether the notice would change the record.
func (r *record) wants(n Notice) (peer int, wanted bool) {
	peer = slices.Index(r.peers, n.From)
	switch {
	case peer < 0:
		return peer, false
	case r.stage == voting:
		return peer, n.Kind == CommitThen || n.Kind == CommitElse || n.Kind == Abort || n.Kind == Stalled && !r.excused
	case r.stage == collecting:
		return peer, n.Kind.ToCoordinator() && (!r.heard.has(peer) || n.Kind.Urgent() && r.urged == 0)
	}
	return peer, n.Kind == Finished && !r.heard.has(peer)
}

// says returns what the keyspace tells the peers that it waits for.
func (r *record) says() Kind {
	kind := UrgeElse
	switch {
	case r.stage == collecting:
		kind = Fence
	case r.stage == announcing:
		return committed(r.holds).decision()
	case r.holds:
		kind = UrgeThen
	}
	if r.urged == 0 {
		return kind.Plain()
	}
	return kind
}

// notice returns what the record says on a link.
func (r *record) notice(link Link) Notice {
	n := Notice{Link: link, Kind: r.says()}
	if n.Kind.dated() {
		n.Second = r.second
	}
	return n
}

// Seat is a member of a group in one epoch.
type Seat struct {
	Group, Epoch uint64
	Size         quorum.Size
	Index        int
}

// witnesses returns the members that have stated a notice of a peer. It forgets other groups and
// epochs, in which other members may have been the faulty ones.
func (r *record) witnesses(peer int, n Notice, in Seat) *quorum.Set {
	if r.group != in.Group || r.epoch != in.Epoch {
		r.group, r.epoch, r.tallies = in.Group, in.Epoch, nil
	}
	at := slices.IndexFunc(r.tallies, func(t tally) bool { return t.isOf(peer, n.Kind) && t.second == n.Second })
	if at < 0 {
		at, r.tallies = len(r.tallies), append(r.tallies, tally{peer: uint8(peer), kind: n.Kind, second: n.Second})
	}
	return &r.tallies[at].seats
}

func (t *tally) isOf(peer int, kind Kind) bool { return int(t.peer) == peer && t.kind == kind }

// dropOtherSeconds lets a member count for only one second of a notice. A liar could otherwise enlarge the record without end.
func (r *record) dropOtherSeconds(peer int, n Notice, by Seat) {
	for i := range r.tallies {
		if t := &r.tallies[i]; t.isOf(peer, n.Kind) && t.second != n.Second {
			t.seats.Remove(by.Index)
		}
	}
	r.tallies = slices.DeleteFunc(r.tallies, func(t tally) bool { return t.seats == 0 })
}

// hear notes that a peer's notice has been applied, and reports whether it was the last.
func (r *record) hear(peer int) (all bool) {
	r.heard.add(peer)
	r.tallies = slices.DeleteFunc(r.tallies, func(t tally) bool { return int(t.peer) == peer })
	return r.heard.count() == len(r.peers)
}

// Key is one that a part locks.
type Key struct {
	Name  []byte
	Write bool // else other parts may lock it for reading too

	ReadOnly bool // its user may not write it; only the queue looks at this
}

// Part is what a keyspace has checked of a transaction.
type Part struct {
	Keys       []Key   // all different
	Then, Else []byte  // the writes of each branch, for Machine.CommitPart; empty: none
	Leases     []int64 // of the keys, all different; the part pins them
	Caller     Caller  // not stored with the part
	Second     int64   // of its vote, which the record stores; 0 before protocol 9
}

// storedPart is a row of its own, so that statements do not rewrite it.
type storedPart struct {
	Part
	client     [32]byte
	generation uint64 // see Ledger.Void
	spare      codec.Spare
}

func (p *storedPart) Code(c *codec.Coder) {
	codec.Hash(&p.client, c)
	codec.Numbers(c, &p.generation)
	codec.List(c, &p.Keys, wire.MaxFrame, func(k *Key, c *codec.Coder) {
		c.Bytes(&k.Name, wire.MaxFrame)
		c.Bools(&k.Write)
	})
	c.Bytes(&p.Then, wire.MaxFrame)
	c.Bytes(&p.Else, wire.MaxFrame)
	p.spare.Code(c)
	if c.Optional(len(p.Leases) > 0) {
		codec.List(c, &p.Leases, wire.MaxFrame, codec.Number)
	}
}
