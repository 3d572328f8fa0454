package group

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/keyscan"
	"github.com/tagma-db/tagma/machine"
)

const (
	maxKey   = 64 << 10
	maxValue = 1 << 30

	maxStepRows = 4096
)

// Two keyspaces belong to the group itself. The cluster keyspace never moves. The rows
// of the due index (internal/host/exec/due.go) each move with the keyspace that they name.
var clusterHash, dueHash = sha256.Sum256(pbft.ClusterKeyspace), sha256.Sum256(nil)

// RowPosition returns the position of the keyspace with which a row of Env.All moves.
func RowPosition(key []byte) (position uint64, moves bool) {
	const head = sha256.Size + 1
	switch {
	case len(key) < head || bytes.HasPrefix(key, clusterHash[:]):
	case !bytes.HasPrefix(key, dueHash[:]):
		return uint64(binary.BigEndian.Uint32(key)), true
	case len(key) > head+1 && key[head] == 0:
		return directory.Position(key[head+1:]), true
	case len(key) > head+9:
		return directory.Position(key[head+9:]), true
	}
	return 0, false
}

func (s *State) moving(key []byte) bool {
	position, moves := RowPosition(key)
	return moves && s.Orders.Move.Ranges.Has(position)
}

// rowSize is what a row counts for in a page. It exceeds the encoding, which bounds the rows.
func rowSize(key, value []byte) int64 { return int64(64 + len(key) + len(value)) }

func firstKey(position uint64) []byte {
	if position == directory.Space {
		return bytes.Repeat([]byte{0xff}, sha256.Size+1)
	}
	return binary.BigEndian.AppendUint32(nil, uint32(position))
}

// stepRows bounds the rows that a move copies or deletes in one step. Each row costs time whatever
// its size, and a slot that outlasts the view timeout on a busy CPU deposes a correct primary.
func (s *State) stepRows() int {
	if !s.has(protocol.PacedMoves) {
		return directory.MaxPageBytes // more than any budget admits
	}
	return maxStepRows
}

// scan advances the cursor over about budget bytes, and at most stepRows rows. It visits the moving
// rows among them. Their values are nil unless they are wanted.
func (s *State) scan(e *Env, budget int64, values bool, visit func(key, value []byte)) {
	t, due := &s.move, directory.Position(nil)
	if t.scanned || budget <= 0 {
		return
	}
	from, left, rows := string(t.cursor), budget, s.stepRows()
	t.cursor, t.scanned = nil, true
	pass := func(key, value []byte, size int64) bool {
		if size > left && left < budget || rows == 0 {
			t.cursor, t.scanned = bytes.Clone(key), false
			return false
		}
		if left, rows = left-size, rows-1; s.moving(key) {
			visit(key, value)
		}
		return true
	}
	between := func(lo, hi string) {
		switch lo = max(lo, from); {
		case lo >= hi || !t.scanned:
		case values:
			e.All.Scan([]byte(lo), []byte(hi), func(key, value []byte) bool { return pass(key, value, rowSize(key, value)) })
		default:
			keyscan.Scan(e.All, []byte(lo), []byte(hi), func(key []byte, length int) bool { return pass(key, nil, rowSize(key, nil)+int64(length)) })
		}
	}
	for _, r := range s.Orders.Move.Ranges.Union(directory.Ranges{{Lo: due, Hi: due + 1}}) {
		lo, hi, cluster := string(firstKey(r.Lo)), string(firstKey(r.Hi)), string(clusterHash[:])
		between(lo, min(hi, cluster))
		between(max(lo, cluster+"\xff"), hi)
	}
}

// chunk is rows that the source has read in one slot. It takes one page, unless a row is longer.
type chunk struct {
	rows []change
	last bool
	seal seal // if last

	skipped versionFloor // if last; 0: the source has none
	stamped stampedSince // likewise
}

// fits reports whether a protocol version has the chunk's optional fields.
func (k *chunk) fits(version int) bool {
	if k.skipped != 0 && !protocol.Has(version, protocol.RevisionGaps) {
		return false
	}
	return k.stamped == 0 || protocol.Has(version, protocol.Timestamps)
}

type change struct {
	key, value []byte
	exists     bool
}

func (k *chunk) Code(c *codec.Coder) {
	codec.List(c, &k.rows, directory.MaxPageBytes, func(x *change, c *codec.Coder) {
		c.Bytes(&x.key, maxKey)
		c.Bytes(&x.value, maxValue)
		c.Bools(&x.exists)
	})
	if c.Bools(&k.last); k.last {
		if k.seal.Code(c); c.Optional(k.skipped != 0 || k.stamped != 0) {
			if codec.Numbers(c, &k.skipped); c.Optional(k.stamped != 0) {
				k.stamped.Code(c)
			}
			c.Require(k.skipped <= machine.MaxBump && (k.skipped != 0 || k.stamped != 0))
		}
	}
}

func (k *chunk) encode() []byte {
	var size int64
	for _, x := range k.rows {
		size += rowSize(x.key, x.value)
	}
	return codec.Append(make([]byte, 0, size), k)
}

// The first byte of a page says whether it ends its chunk.
const (
	pageFinal = iota
	pageContinued
)
