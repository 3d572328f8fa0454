package kv

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/machine"
)

// The rows of a keyspace (docs/adr/0005-row-layout.md). All integers are
// big-endian; ^ is the complement, which makes newer sort first; esc is below.
//
//	head     1                                        → revision 8, compacted 8, swept 8+4, then rules 8, enabled 1 if there are rules
//	version  2 esc(key) 0 1 ^revision 8 ^sub 4 kind 1 → writer, create 8, version 8, lease 8 if leased, value if near
//	change   3 revision 8 sub 4                       → kind 1, replaced 13, key 4+n, value if far
//
// A tombstone has only the writer (writer.go), and a version from before protocol version 9 has none.
//
// A value stands in one of the two rows of its change: a small one near the
// key, where one seek finds it; one above nearMax in the change row, so that
// finding and counting keys does not move it.
//
// A change knows which version it replaced by the end of that one's key; zeros are none, or
// a tombstone. So the sweep need not look for it.
//
// Leases have rows of their own (lease.go), and so have access rules (users.go) and a
// large sweep (keypass.go). A shard of a table has a header (shard.go), and rows for its
// next compaction (history.go) and for the end of its split (split.go). See also timestamps.go and lineage.go.
const (
	tagHead    = 1
	tagVersion = 2
	tagChange  = 3
	tagLease   = 4
	tagDue     = 5
	tagHeld    = 6
	tagChecks  = 7
	tagRules   = 8
	tagLogin   = 9

	kindNear       = 1 // a put whose value stands in the version row
	kindTombstone  = 2
	kindFar        = 3 // a put whose value stands in the change row
	kindNearLeased = 4
	kindFarLeased  = 5

	suffixSize = 8 + 4 + 1 // after the terminated key: ^revision, ^sub, kind
	changeSize = 1 + 8 + 4

	nearMax = 512 // bytes of a value that stands near
)

// esc keeps the order of keys and lets none be a prefix of another: a zero
// byte becomes 0 255, and the end of the key is 0 1. So a version row of key k
// lies in an interval of keys exactly if it lies between their escapes.
const (
	escZero = 0xff
	escEnd  = 0x01
)

func appendEscaped(b, key []byte) []byte {
	for {
		i := bytes.IndexByte(key, 0)
		if i < 0 {
			return append(b, key...)
		}
		b = append(append(b, key[:i]...), 0, escZero)
		key = key[i+1:]
	}
}

// stem is the part that the version rows of a key have in common.
func stem(key []byte) []byte { return appendStem(make([]byte, 0, stemRoom(key)), key) }

// stemRoom is enough for the key of a version row, unless the key has many zero bytes.
func stemRoom(key []byte) int { return 1 + len(key) + 2 + suffixSize + 8 }

func appendStem(b, key []byte) []byte {
	return append(appendEscaped(append(b, tagVersion), key), 0, escEnd)
}

// past is the lowest row key above all that begin with stem s. It overwrites s.
func past(s []byte) []byte {
	s[len(s)-1]++ // the terminator's second byte, which no escape reaches
	return s
}

// keyOf is the key of a stem.
func keyOf(stem []byte) []byte {
	escaped := stem[1 : len(stem)-2]
	key := make([]byte, 0, len(escaped))
	for {
		i := bytes.IndexByte(escaped, 0)
		if i < 0 {
			return append(key, escaped...)
		}
		key = append(key, escaped[:i+1]...)
		escaped = escaped[i+2:]
	}
}

// at appends to a stem where its versions of a revision or older begin.
func at(stem []byte, revision int64) []byte {
	return binary.BigEndian.AppendUint64(stem, ^uint64(revision))
}

// versionKey appends to a stem the rest of a version row's key.
func versionKey(stem []byte, revision int64, sub uint32, kind byte) []byte {
	return append(binary.BigEndian.AppendUint32(at(stem, revision), ^sub), kind)
}

// splitVersion takes a version row's key apart.
func splitVersion(row []byte) (stem []byte, revision int64, sub uint32, kind byte) {
	n := len(row) - suffixSize
	return row[:n:n], int64(^binary.BigEndian.Uint64(row[n:])), ^binary.BigEndian.Uint32(row[n+8:]), row[n+12]
}

// changeKey is the key of a change row.
func changeKey(revision int64, sub uint32) []byte {
	return appendChangeKey(make([]byte, 0, changeSize), revision, sub)
}

func appendChangeKey(b []byte, revision int64, sub uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(append(b, tagChange), uint64(revision)), sub)
}

// splitChangeKey takes a change row's key apart.
func splitChangeKey(row []byte) (revision int64, sub uint32) {
	return int64(binary.BigEndian.Uint64(row[1:])), binary.BigEndian.Uint32(row[9:])
}

// suffix is how the key of a version row ends.
type suffix [suffixSize]byte

// appendChangeValue appends the value of a change row; value is empty unless far.
func appendChangeValue(b []byte, kind byte, replaced suffix, key, value []byte) []byte {
	w := wire.Writer{B: b}
	w.U8(kind)
	w.Raw(replaced[:])
	w.Bytes(key)
	w.Raw(value)
	return w.B
}

// splitChange takes the value of a change row apart.
func splitChange(row []byte) (kind byte, replaced suffix, key, value []byte) {
	r := wire.NewReader(row)
	kind = r.U8()
	copy(replaced[:], r.Raw(suffixSize))
	key = r.Bytes(MaxKey)
	value = r.Raw(r.Left())
	if r.Err() != nil {
		panic("kv: a change row is damaged")
	}
	return kind, replaced, key, value
}

// changeHead is how the value of a change row begins. Clients hash that value too (package rowdigest).
func changeHead(kind byte, replaced suffix) (head rowdigest.Head) {
	head[0] = kind
	*(*suffix)(head[1:]) = replaced
	return head
}

// changeDigest returns the SHA-256 and the length of a change row's value, which it avoids reading if it can.
func changeDigest(rows machine.Rows, key []byte) (digest wire.Digest, length int) {
	var ok bool
	if r, knows := rows.(rowdigest.Rows); knows {
		digest, length, ok = r.Digest(key)
	} else if value, found := rows.Get(key); found {
		digest, length, ok = sha256.Sum256(value), len(value), true
	}
	if !ok {
		panic("kv: a far value is missing")
	}
	return digest, length
}

// bounds are the row keys between which the versions of an interval lie.
func (i Interval) bounds() (lo, hi []byte) {
	lo = appendEscaped([]byte{tagVersion}, i.Key)
	if i.open() {
		return lo, []byte{tagVersion + 1}
	}
	return lo, appendEscaped([]byte{tagVersion}, i.End)
}

func isFar(kind byte) bool    { return kind == kindFar || kind == kindFarLeased }
func isLeased(kind byte) bool { return kind == kindNearLeased || kind == kindFarLeased }

// meta takes apart what a version row holds; the value is there if it is near.
func meta(kind byte, stored []byte) (create, version, lease int64, value []byte) {
	r := wire.NewReader(afterWriter(stored))
	create, version = r.I64(), r.I64()
	if isLeased(kind) {
		lease = r.I64()
	}
	value = r.Raw(r.Left())
	if r.Err() != nil {
		panic("kv: a version row is damaged")
	}
	return create, version, lease, value
}

// head is the row that says where the store stands.
type head struct {
	revision  int64 // of the newest change; 1 for the empty store
	compacted int64 // the lowest revision that can be read; -1 before the first Compact
	swept     position
	rules     int64 // changes of the access rules
	enabled   bool  // they are in force
	shard     shardState
}

// position is where the sweep goes on: changes before it have been swept.
type position struct {
	revision int64
	sub      uint32
}

var headKey = []byte{tagHead}

func readHead(rows machine.Rows) head { return decodeHead(rows.Get(headKey)) }

func decodeHead(value []byte, ok bool) head {
	if !ok {
		return head{revision: 1, compacted: -1}
	}
	r := wire.NewReader(value)
	h := head{revision: r.I64(), compacted: r.I64(), swept: position{r.I64(), r.U32()}}
	if r.Left() > 0 {
		h.loadRules(r.I64(), r.Bool())
	}
	if r.Done() != nil {
		panic("kv: the head row is damaged")
	}
	return h
}

const maxHead = 4*8 + 4 + 1 // bytes

func (h head) appendTo(b []byte) []byte {
	w := wire.Writer{B: b}
	w.I64(h.revision)
	w.I64(h.compacted)
	w.I64(h.swept.revision)
	w.U32(h.swept.sub)
	if rules, enabled := h.storedRules(); rules > 0 {
		w.I64(rules)
		w.Bool(enabled)
	}
	return w.B
}
