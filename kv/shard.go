package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// From protocol version 3 on, a keyspace can be a shard of a growing table. Its header
// (package shard) says which keys it holds, and names its children once it has split.
//
//	header  64 → shard.Header
//
// Operations outside InShard still work on a shard, because programs may have opened its table
// before it had headers. They cannot put a foreign key, and fail once the shard has split.
const (
	opInShard   = 64
	opInitShard = 65
	opGetShard  = 66
)

var headerKey = []byte{shard.RowTag}

// InShard is an operation on a shard of a growing table; package client uses it for a Table.
// It fails with CodeNoShard in any other keyspace, with CodeForeignKey if it names a key or
// route of another shard, and with CodeSplit once the shard has split. It needs protocol version 3.
type InShard struct {
	Op // any but an InShard
	// EvenIfSplit lets an Access or a Drop work on a shard that has split, which keeps its
	// access rules. It does not affect the children.
	EvenIfSplit bool
}

// InitShard makes a keyspace a root shard of a growing table. It fails with CodeWrongShard
// unless the keyspace's name follows from the header and it has no other header. It needs
// protocol version 3, and the root role if authentication is enabled. It works at the quota, so
// that a full shard can come to split. A keyspace that has had keys needs the admin right, and must not be permanent.
type InitShard struct{ Header []byte }

// GetShard reads a keyspace's shard header, also after a split. It needs protocol version 3,
// and no user. It may be a verified read.
type GetShard struct{}

// ShardReply answers GetShard and InitShard, and accompanies CodeSplit.
type ShardReply struct {
	Header []byte // opaque; empty if the keyspace has none
}

// Encode implements Op.
func (op InShard) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op InitShard) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op GetShard) Encode() []byte { return encoded(op) }

// inShardBytes is what an InShard adds to an operation. It does not count against the limits.
const inShardBytes = 2

func (op InShard) encode(w *wire.Writer) {
	w.U8(opInShard)
	w.Bool(op.EvenIfSplit)
	op.Op.encode(w)
}

func (op InitShard) encode(w *wire.Writer) {
	w.U8(opInitShard)
	w.Bytes(op.Header)
}

func (GetShard) encode(w *wire.Writer) { w.U8(opGetShard) }

func (r ShardReply) encode(w *wire.Writer) {
	w.U8(opGetShard)
	w.Bytes(r.Header)
}

func (d *decoder) inShard() Op {
	d.requireFeature(opInShard)
	d.limits = d.limits.ForShard()
	op := InShard{EvenIfSplit: d.Bool()}
	op.Op = d.forUser(d.U8())
	if op.EvenIfSplit && contains(op.Op, func(o Op) bool { return !worksOnPointer(o) }) {
		d.Fail()
	}
	return op
}

func worksOnPointer(op Op) bool {
	switch op.(type) {
	case Access, Drop, LoginChallenge, SingleUseLogin:
		return true
	}
	return false
}

func (d *decoder) shardOp(code uint8) Op {
	if code == opGetShard {
		return GetShard{}
	}
	return InitShard{Header: d.Bytes(shard.MaxHeader)}
}

// shardState is what the head says about the header, so that other keyspaces never look for one.
type shardState uint8

const (
	notAShard shardState = iota
	servingShard
	splitShard
)

// The head's encoding is frozen, so its count of rule changes carries the shardState. A shard that
// has split is stored as if authentication were enabled: a client that knows no headers and repeats
// a proven read then finds a refusal, and not an empty keyspace.
const (
	rulesShardShift   = 60
	rulesSplitEnabled = 1 << 59
	rulesShardBits    = 3<<rulesShardShift | rulesSplitEnabled
)

// storedRules returns rules and enabled as the head's row has them.
func (h head) storedRules() (rules int64, enabled bool) {
	rules = h.rules | int64(h.shard)<<rulesShardShift
	if h.shard == splitShard && h.enabled {
		rules |= rulesSplitEnabled
	}
	return rules, h.enabled || h.shard == splitShard
}

// loadRules is the inverse of storedRules.
func (h *head) loadRules(rules int64, enabled bool) {
	h.rules, h.enabled, h.shard = rules&^rulesShardBits, enabled, shardState(rules>>rulesShardShift&3)
	if h.shard == splitShard {
		h.enabled = rules&rulesSplitEnabled != 0
	}
}

// storedHeader returns the encoded header, or nil. It is valid until the next write.
func (s *store) storedHeader() []byte {
	if s.shard == notAShard {
		return nil
	}
	value, _ := s.rows.Get(headerKey)
	return value
}

func (s *store) header() (h shard.Header, ok bool) {
	value := s.storedHeader()
	if h, ok = shard.Decode(value); !ok && len(value) > 0 {
		panic("kv: the shard header is corrupt")
	}
	return h, ok
}

// setHeader writes the header. The head, which commit writes, records its kind.
func (s *store) setHeader(h *shard.Header) {
	s.rows.Set(headerKey, h.Encode())
	if s.shard = servingShard; h.IsPointer() {
		s.shard = splitShard
	}
}

func (s *store) shardReply() ShardReply { return ShardReply{Header: bytes.Clone(s.storedHeader())} }

// enterShard checks an operation against the header, and returns it without its InShard.
func (s *store) enterShard(op Op) (Op, Code) {
	in, wrapped := op.(InShard)
	if wrapped {
		op = in.Op
	}
	switch {
	case s.shard == notAShard && wrapped:
		return op, CodeNoShard
	case s.shard == notAShard || in.EvenIfSplit:
		return op, CodeOK
	case s.shard == splitShard:
		return op, s.refuseOnPointer(bare(op), wrapped)
	case !wrapped && ReadOnly(op): // its proof has no header, which earlier clients would not expect
		return op, CodeOK
	}
	h, ok := s.header()
	if !ok {
		return op, CodeNoShard
	}
	if namesForeignKey(&h, bare(op), wrapped) {
		return op, CodeForeignKey
	}
	return op, CodeOK
}

func (s *store) refuseOnPointer(op Op, wrapped bool) Code {
	switch op.(type) {
	case GetShard, GetLimits:
		return CodeOK
	case Changes, KeyChanges:
		if !wrapped { // a client that does not know CodeSplit would ask again for ever
			s.compacted = s.revision
			return CodeCompacted
		}
	}
	return CodeSplit
}

// bare returns an operation without the InShard, As and InTurn around it.
func bare(op Op) Op {
	if in, ok := op.(InShard); ok {
		op = in.Op
	}
	if as, ok := op.(As); ok {
		op = as.Op
	}
	op, _ = withoutTurn(op)
	return op
}

// namesForeignKey reports whether an operation puts a key of another shard or, if strict, names
// one in any way. A range across routes is not foreign, because scans send it to every shard.
func namesForeignKey(h *shard.Header, op Op, strict bool) bool {
	foreign := func(keys Interval) bool { return strict && h.InOneRoute(keys.Key, keys.End) && !h.Holds(keys.Key) }
	switch op := op.(type) {
	case Put:
		return !h.Holds(op.Key)
	case Range:
		return foreign(op.Interval)
	case DeleteRange:
		return foreign(op.Interval)
	case KeyChanges:
		return foreign(op.Keys)
	case Versions:
		return foreign(Key(op.Key))
	case ChangeLog:
		return foreign(op.Keys)
	case Prepare:
		return namesForeignKey(h, op.Part, strict)
	case ReadPart:
		return namesForeignKey(h, op.Part, strict)
	case Scan:
		return namesForeignKey(h, op.Op, strict)
	case Replay:
		for i := range op.Events {
			if !h.Holds(op.Events[i].KV.Key) {
				return true
			}
		}
	case Txn:
		for _, c := range op.Compares {
			if foreign(c.Interval) {
				return true
			}
		}
		for _, branch := range [][]Op{op.Then, op.Else} {
			for _, inner := range branch {
				if namesForeignKey(h, inner, strict) {
					return true
				}
			}
		}
	}
	return false
}

// namingRows is as many rows as take as long as finding the name of one root.
const namingRows = 16

func (s *store) initShard(op InitShard) (Reply, Code) {
	h, ok := shard.Decode(op.Header)
	if !ok {
		return nil, CodeMalformed
	}
	machine.Pay(s.rows, namingRows*h.Roots)
	switch stored, exists := s.header(); {
	case h.Ordered && !protocol.Has(s.protocol, protocol.OrderedShards):
		return nil, CodeWrongShard // as for any field that the version does not know
	case !h.IsRootOf(s.keyspace), exists && (stored.Table != h.Table || stored.Place != h.Place):
		return nil, CodeWrongShard
	case !exists:
		if code := s.definition().checkHeader(); code != CodeOK {
			return nil, code
		}
		s.setHeader(&h)
	}
	return s.shardReply(), CodeOK
}
