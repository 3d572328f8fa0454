package packed

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// Ref identifies a tree or a subtree. The zero Ref is the empty tree.
type Ref struct {
	Digest  wire.Digest
	Rows    uint64
	Address rowstore.Address
	Level   uint8
}

// Root returns the digest that commits to all rows.
func (r Ref) Root() wire.Digest {
	if r.Rows == 0 {
		return shape.EmptyRoot
	}
	return r.Digest
}

// Row is a key with the SHA-256 and length of its value.
type Row struct {
	Key    []byte
	Value  wire.Digest
	Length uint64 // below 2^40-1, or Deleted
}

// Deleted is the length of a row that records a deletion.
const Deleted = 1<<64 - 1

const (
	numberBits = 40
	numberMask = 1<<numberBits - 1
	groupSize  = 4 // a power of two, so that a group is a subtree of the node's binary tree
	maxNode    = 1 << 20
)

// node is a parsed view of a stored node:
//
//	level 1 | count 1 | prefix length 4 | prefix common to all keys
//	for each entry: end of its key suffix 3 | value length, or rows below the child 5
//	for each entry: digest 32
//	for each entry of an inner node: address 16
//	for each full group of 4 entries: their digest 32
//	key suffixes
//
// An inner node's first entry has no key. The group digests save rehashing the entries
// that an edit leaves alone.
type node struct {
	ref                                                      Ref
	count                                                    int
	raw, prefix, words, digests, addresses, groups, suffixes []byte
	filters                                                  []byte // of all children, or empty
}

// load reads the node of r. A leaf may be read into scratch; inner nodes are cached.
func (n *node) load(nodes rowstore.Nodes, r Ref, scratch *[]byte) error {
	if r.Level > 0 {
		scratch = nil
	}
	return n.loadInto(nodes, r, scratch)
}

// loadInto is load that goes through the cache only if scratch is nil.
func (n *node) loadInto(nodes rowstore.Nodes, r Ref, scratch *[]byte) error {
	n.ref = Ref{}
	if r.Address.Size > maxNode || r.Level > shape.MaxLevel {
		return malformed(r)
	}
	raw, err := nodes.Read(r.Address, scratch)
	if err != nil {
		return err
	}
	if !n.parse(raw[:r.Address.Size], r.Level) {
		return malformed(r)
	}
	n.ref, n.filters = r, raw[r.Address.Size:]
	return nil
}

func malformed(r Ref) error {
	return fmt.Errorf("%w: tree node %s is invalid", rowstore.ErrCorrupt, r.Digest)
}

// parse reports whether raw is a node of the given level whose parts are all in bounds.
func (n *node) parse(raw []byte, level uint8) bool {
	r := wire.NewReader(raw)
	ok := r.U8() == level
	n.raw, n.count, n.prefix = raw, int(r.U8()), r.Bytes(shape.MaxKey)
	n.words, n.digests = r.Raw(8*n.count), r.Raw(sha256.Size*n.count)
	n.addresses = r.Raw(rowstore.AddressSize * n.count * firstKeyed(level))
	n.groups = r.Raw(sha256.Size * (n.count / groupSize))
	n.suffixes = r.Raw(r.Left())
	if !ok || r.Err() != nil || n.count == 0 || n.count > shape.MaxEntries {
		return false
	}
	last := 0
	for i := range n.count {
		end := n.end(i)
		ok, last = ok && end >= last, end
	}
	return ok && last == len(n.suffixes)
}

// firstKeyed returns the index of the first entry that has a key.
func firstKeyed(level uint8) int { return int(min(level, 1)) }

func (n *node) end(i int) int { return int(binary.BigEndian.Uint64(n.words[8*i:]) >> numberBits) }

func (n *node) suffix(i int) []byte {
	if i == 0 {
		return n.suffixes[:n.end(0)]
	}
	return n.suffixes[n.end(i-1):n.end(i)]
}

func (n *node) appendKey(b []byte, i int) []byte {
	return append(append(b, n.prefix...), n.suffix(i)...)
}

func (n *node) number(i int) uint64 {
	if number := binary.BigEndian.Uint64(n.words[8*i:]) & numberMask; number != numberMask {
		return number
	}
	return Deleted
}

func (n *node) digest(i int) wire.Digest { return wire.Digest(n.digests[sha256.Size*i:]) }

func (n *node) child(i int) Ref {
	return Ref{n.digest(i), n.number(i), rowstore.ReadAddress(n.addresses[rowstore.AddressSize*i:]), n.ref.Level - 1}
}

// search returns, for a leaf, the first row at or after key, which may be count; for an
// inner node, the child whose range contains key.
func (n *node) search(key []byte) int {
	inner := firstKeyed(n.ref.Level)
	rest, ok := bytes.CutPrefix(key, n.prefix)
	switch {
	case ok:
		return sort.Search(n.count-inner, func(i int) bool { return bytes.Compare(n.suffix(i+inner), rest) >= inner })
	case bytes.Compare(key, n.prefix) < 0:
		return 0
	}
	return n.count - inner
}

// entry is a row or a child while its node is edited. For a row, Digest and Rows are the
// digest and the length of the value.
type entry struct {
	Ref
	key    []byte
	filter *filter // of a leaf, if it is known
	origin int8    // index + 1 in the node being replaced, or 0 if the entry is new or changed
	thin   bool    // a changed child that must be joined with a neighbour
}

// unpacked is the entries of a node, in memory that can be reused.
type unpacked struct {
	node
	entries []entry
	keys    []byte
	scratch []byte
}

// read unpacks the node of r. An inner node's first child gets the separator lo.
func (u *unpacked) read(nodes rowstore.Nodes, r Ref, lo []byte) error {
	if err := u.load(nodes, r, &u.scratch); err != nil {
		return err
	}
	u.entries = slices.Grow(u.entries[:0], u.count)[:u.count]
	u.keys = slices.Grow(u.keys[:0], u.count*len(u.prefix)+len(u.suffixes))
	keys := u.keys
	for i := range u.entries {
		e := &u.entries[i]
		keys = u.appendKey(keys[len(keys):], i)
		e.key, e.filter, e.origin, e.thin = slices.Clip(keys), u.childFilter(i), int8(i+1), false
		if r.Level > 0 {
			e.Ref = u.child(i)
		} else {
			e.Digest, e.Rows = u.digest(i), u.number(i)
		}
	}
	if r.Level > 0 {
		u.entries[0].key = lo
	}
	return nil
}

func weight(level uint8, entries []entry) int {
	sum := len(entries) * shape.EntrySize
	for i := firstKeyed(level); i < len(entries); i++ {
		sum += len(entries[i].key)
	}
	return sum
}

// packer encodes and hashes nodes in memory that it reuses.
type packer struct{ raw, hashed []byte }

// pack leaves the node in p.raw and returns its Ref without an address. groups are the
// group digests of the node that the entries' origins refer to; nil hashes everything.
func (p *packer) pack(level uint8, entries []entry, groups []byte) Ref {
	ref, keyed := Ref{Level: level, Rows: uint64(len(entries))}, entries[firstKeyed(level):]
	var prefix []byte
	if len(keyed) > 0 {
		prefix = keyed[0].key[:shape.Shared(keyed[0].key, keyed[len(keyed)-1].key)]
	}
	b := binary.BigEndian.AppendUint32(append(p.raw[:0], level, byte(len(entries))), uint32(len(prefix)))
	b = append(b, prefix...)
	end := 0
	for i := range entries {
		if i >= firstKeyed(level) {
			end += len(entries[i].key) - len(prefix)
		}
		b = binary.BigEndian.AppendUint64(b, uint64(end)<<numberBits|entries[i].Rows&numberMask)
	}
	for i := range entries {
		b = append(b, entries[i].Digest[:]...)
	}
	if level > 0 {
		ref.Rows = 0
		for i := range entries {
			b, ref.Rows = entries[i].Address.Append(b), ref.Rows+entries[i].Rows
		}
	}
	sums := make([]wire.Digest, 0, shape.MaxEntries/groupSize)
	for at := 0; at < len(entries); at += groupSize {
		group := entries[at:min(at+groupSize, len(entries))]
		sum := p.hashGroup(level, group, at == 0, groups)
		if sums = append(sums, sum); len(group) == groupSize {
			b = append(b, sum[:]...)
		}
	}
	for i := range keyed {
		b = append(b, keyed[i].key[len(prefix):]...)
	}
	p.raw, ref.Digest = b, shape.Node(level, len(entries), shape.Fold(sums))
	return ref
}

// hashGroup reuses the old digest of a group whose entries formed a group before. A first
// child is hashed without its separator, so a group must not have moved to the front.
func (p *packer) hashGroup(level uint8, group []entry, first bool, groups []byte) wire.Digest {
	from := int(group[0].origin) - 1
	same := groups != nil && len(group) == groupSize && from%groupSize == 0 && first == (from == 0)
	for i := 1; same && i < groupSize; i++ {
		same = int(group[i].origin)-1 == from+i
	}
	if same {
		return wire.Digest(groups[from/groupSize*sha256.Size:])
	}
	var sums [groupSize]wire.Digest
	for i := range group {
		kind, key := uint8(shape.KindRow), group[i].key
		if level > 0 {
			if kind = shape.KindChild; first && i == 0 {
				key = nil
			}
		}
		p.hashed = shape.Entry(p.hashed[:0], kind, key, &group[i].Digest, group[i].Rows)
		sums[i] = sha256.Sum256(p.hashed)
	}
	return shape.Fold(sums[:len(group)])
}

// ascending reports whether the keys of entries strictly ascend, as pack requires.
func ascending(level uint8, entries []entry) bool {
	for i := firstKeyed(level) + 1; i < len(entries); i++ {
		if bytes.Compare(entries[i-1].key, entries[i].key) >= 0 {
			return false
		}
	}
	return true
}

// Verify recomputes every digest of a tree. Unlike the checksums, it detects forgery.
func Verify(nodes rowstore.Nodes, r Ref) error {
	if r.Rows == 0 {
		return nil
	}
	var u unpacked
	var p packer
	if err := u.read(nodes, r, nil); err != nil {
		return err
	}
	if !ascending(r.Level, u.entries) {
		return malformed(r)
	}
	if got := p.pack(r.Level, u.entries, nil); got.Digest != r.Digest || got.Rows != r.Rows || !bytes.Equal(p.raw, u.raw) {
		return malformed(r)
	}
	for i := 0; r.Level > 0 && i < u.count; i++ {
		if err := Verify(nodes, u.child(i)); err != nil {
			return err
		}
	}
	return nil
}
