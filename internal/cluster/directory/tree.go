package directory

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Row is one row of the directory. A deleted row stays, with no value, so that
// the rows above a version are exactly what has changed since.
type Row struct {
	Key     string
	Version uint64 // of the directory that last changed it
	Value   []byte
}

const (
	maxRowKey   = 1 + len(auth.PublicKey{})
	maxRowValue = 3 << 19
)

// Code implements codec.Value.
func (r *Row) Code(c *codec.Coder) {
	c.String(&r.Key, maxRowKey)
	codec.Numbers(c, &r.Version)
	c.Bytes(&r.Value, maxRowValue)
}

func (r Row) compare(other Row) int {
	return cmp.Or(cmp.Compare(r.Version, other.Version), cmp.Compare(r.Key, other.Key))
}

// Keys of rows.
const (
	HeadRow   = "h"
	PolicyRow = "p"
)

// NodeRow returns the key of a node's row.
func NodeRow(id int) string { return string(binary.BigEndian.AppendUint64([]byte{'n'}, uint64(id))) }

// GroupRow returns the key of a group's row.
func GroupRow(id uint64) string { return string(binary.BigEndian.AppendUint64([]byte{'g'}, id)) }

// KeyRow returns the key of a public key's row.
func KeyRow(key auth.PublicKey) string { return "k" + string(key[:]) }

// Store holds a directory. It uses only keys that begin with FirstKey or a higher byte.
type Store interface {
	Get(key []byte) (value []byte, ok bool)
	Set(key, value []byte)
	Delete(key []byte)
}

// First bytes of the keys in a Store.
const (
	FirstKey    = 0x40
	spaceStamp  = FirstKey
	spaceRows   = FirstKey + 1 // row key
	spaceTree   = FirstKey + 2 // path
	spaceRecent = FirstKey + 3 // version 8 | row key
)

// Memory is a Store in a map.
type Memory map[string][]byte

// Get implements Store.
func (m Memory) Get(key []byte) ([]byte, bool) {
	value, ok := m[string(key)]
	return value, ok
}

// Set implements Store.
func (m Memory) Set(key, value []byte) { m[string(key)] = value }

// Delete implements Store.
func (m Memory) Delete(key []byte) { delete(m, string(key)) }

// The hash tree has a fixed shape. The first nibbles of the hash of a row's key
// lead through treeDepth inner nodes to a bucket. Each node is a sorted list of
// (label, digest): the label is a nibble in an inner node and the key's hash in a bucket.
const treeDepth = 4

// treeLabels returns the label to follow at each level, from the root.
func treeLabels(key string) [treeDepth + 1][]byte {
	h := sha256.Sum256([]byte(key))
	return [...][]byte{{h[0] >> 4}, {h[0] & 15}, {h[1] >> 4}, {h[1] & 15}, h[:]}
}

func treeKey(labels [][]byte) []byte { return append([]byte{spaceTree}, slices.Concat(labels...)...) }

// findEntry returns where a label's entry is or belongs in a node.
func findEntry(node, label []byte) (at, end int) {
	for size := len(label) + sha256.Size; at+size <= len(node); at += size {
		if order := bytes.Compare(node[at:at+len(label)], label); order == 0 {
			return at, at + size
		} else if order > 0 {
			break
		}
	}
	return at, at
}

// leaf is a row on its way into the tree.
type leaf struct{ key, row wire.Digest }

func (r *Row) leaf() leaf { return leaf{sha256.Sum256([]byte(r.Key)), sha256.Sum256(codec.Encode(r))} }

// hashRows puts rows with distinct keys into the tree, with the leaves of withheld ones, and returns the new
// root. It rewrites each node once, so the cost is linear even if all rows share a bucket.
func hashRows(s Store, rows []Row, withheld ...leaf) wire.Digest {
	leaves := append(make([]leaf, 0, len(rows)+len(withheld)), withheld...)
	for i := range rows {
		leaves = append(leaves, rows[i].leaf())
	}
	slices.SortFunc(leaves, func(a, b leaf) int { return bytes.Compare(a.key[:], b.key[:]) })
	return hashNode(s, treeKey(nil), leaves)
}

// hashNode merges ascending leaves into the node under a key, and returns its digest.
func hashNode(s Store, key []byte, leaves []leaf) wire.Digest {
	stored, _ := s.Get(key)
	level, rest, node := len(key)-1, slices.Clone(stored), make([]byte, 0, len(stored))
	for len(leaves) > 0 {
		label, digest, count := leaves[0].key[:], leaves[0].row, 1
		if level < treeDepth {
			label = []byte{nibble(&leaves[0].key, level)}
			for count < len(leaves) && nibble(&leaves[count].key, level) == label[0] {
				count++
			}
			digest = hashNode(s, slices.Concat(key, label), leaves[:count])
		}
		at, end := findEntry(rest, label)
		node = append(append(append(node, rest[:at]...), label...), digest[:]...)
		rest, leaves = rest[end:], leaves[count:]
	}
	node = append(node, rest...)
	s.Set(key, node)
	return sha256.Sum256(node)
}

func nibble(h *wire.Digest, level int) byte { return h[level/2] >> (4 - 4*(level%2)) & 15 }

// Proof shows that a directory has a row, or, with Version 0, that it never had its key.
type Proof struct {
	Row   Row
	Nodes [treeDepth + 1][]byte // from the root
}

// Code implements codec.Value.
func (p *Proof) Code(c *codec.Coder) {
	p.Row.Code(c)
	for i := range p.Nodes {
		c.Bytes(&p.Nodes[i], 1<<20)
	}
}

// prove returns the proof of a key's row, which is zero if the tree has none.
func prove(tree Store, key string, r Row) Proof {
	p, labels := Proof{Row: r}, treeLabels(key)
	p.Row.Key = key
	for level := range p.Nodes {
		p.Nodes[level], _ = tree.Get(treeKey(labels[:level]))
	}
	return p
}

// Verify reports whether the proof holds under a certified root.
func (p *Proof) Verify(root wire.Digest) bool {
	for level, label := range treeLabels(p.Row.Key) {
		node := p.Nodes[level]
		if sha256.Sum256(node) != root {
			return false
		}
		at, end := findEntry(node, label)
		if at == end {
			return p.Row.Version == 0 && p.Row.Value == nil
		}
		root = wire.Digest(node[end-sha256.Size : end])
	}
	return sha256.Sum256(codec.Encode(&p.Row)) == root
}
