package directory

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// This file records when operators last gave a node a new key, which ends the accusations against it.
//
// A node's own row cannot tell that. If node 2 is replaced and its successor then rotates its key, the row
// is the same as if the liar had rotated its key twice. An accuser that was down in between would have to keep
// accusing the successor. So each replacement writes a row that a node's own rotations never touch, and the
// version of that row says when it happened.

// replacementPrefix is followed by a node's ID. These rows exist from protocol 7 on.
const replacementPrefix = 'z'

func replacementRow(node int) string {
	return string(binary.BigEndian.AppendUint64([]byte{replacementPrefix}, uint64(node)))
}

// replacement is the row of a node's last replacement.
type replacement struct {
	Key   auth.PublicKey // that operators gave it; a key never returns, so each replacement changes the row
	Spare codec.Spare
}

func (x *replacement) Code(c *codec.Coder) {
	codec.Hash(&x.Key, c)
	x.Spare.Code(c)
}

// recordReplacement notes that operators have given a node a key.
func (d *Directory) recordReplacement(node int, key auth.PublicKey) {
	if protocol.Has(d.Protocol(), protocol.ReplacementRecords) {
		d.put(replacementRow(node), &replacement{Key: key})
	}
}

// ReplacedAfter reports whether the directory records that operators gave a node a new key in a later version than this one.
func (s *Snapshot) ReplacedAfter(node int, version uint64) bool {
	return node >= 0 && node < len(s.replaced) && s.replaced[node] != nil && *s.replaced[node] > version
}

// Replaced reports whether the directory records that operators have replaced the host that had a node key,
// even if that host had rotated the key before.
func (c *Copy) Replaced(key auth.PublicKey) bool {
	use := c.Key(key)
	retiredIn := c.rows[KeyRow(key)].Version
	return use.Role == NodeKey && use.Retired && c.ReplacedAfter(use.Node, retiredIn-1)
}
