package shard

import (
	"bytes"
	"strings"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// RowTag is the one-byte key of the header's row among the rows of package kv.
const RowTag = 64

// MaxHeader bounds an encoded Header, in bytes.
const MaxHeader = 4096

// orderedField follows the children in the header of an Ordered table. Releases before protocol version 8 take it for Extra.
const orderedField = "\x01ordered"

// Header says which keys of which table a keyspace holds.
type Header struct {
	Table
	Place
	// Children are the keyspaces of the halves, by bit, once the shard has split. They begin
	// with Home. Such a header is a pointer, and its keyspace serves no keys.
	Children [2]string
	// Extra is the fields of later versions, which a reader keeps and ignores.
	Extra []byte
}

// IsPointer reports whether the shard has split.
func (h *Header) IsPointer() bool { return h.Children[0] != "" }

// Holds reports whether a key belongs to the shard, or to its descendants.
func (h *Header) Holds(key []byte) bool { return h.Covers(h.Locate(key)) }

// Side returns the child, 0 or 1, that gets a key when the shard splits.
func (h *Header) Side(key []byte) int { return h.Locate(key).Bit(h.Depth) }

// Half returns the header of a child. The shard's depth must be under MaxDepth.
func (h *Header) Half(bit int) Header { return Header{Table: h.Table, Place: h.Child(bit)} }

// IsRootOf reports whether h is the header that a client may give to a keyspace.
func (h *Header) IsRootOf(keyspace []byte) bool {
	return h.Depth == 0 && !h.IsPointer() && len(h.Extra) == 0 && h.RootNames()[h.Root] == string(keyspace)
}

// Encode returns the header's only encoding.
func (h *Header) Encode() []byte {
	var w wire.Writer
	w.Bytes([]byte(h.Home))
	w.Raw([]byte(h.ID))
	w.U16(uint16(h.Roots))
	w.Bytes([]byte(h.Separator))
	w.U64(uint64(h.RouteDepth))
	w.U16(uint16(h.Root))
	w.U8(uint8(h.Depth))
	w.U64(h.Prefix)
	for _, child := range h.Children {
		w.Bytes([]byte(strings.TrimPrefix(child, h.Home)))
	}
	if h.Ordered {
		w.Raw([]byte(orderedField))
	}
	w.Raw(h.Extra)
	return w.B
}

// Decode reads a header, and reports whether it is valid. It does not alias b.
func Decode(b []byte) (h Header, ok bool) {
	if len(b) > MaxHeader {
		return Header{}, false
	}
	r := wire.NewReader(b)
	h.Table = Table{Home: string(r.Bytes(MaxHeader)), ID: string(r.Raw(IDLength)), Roots: int(r.U16()), Separator: string(r.Bytes(MaxSeparator))}
	depth := r.U64()
	h.RouteDepth = int(depth)
	h.Place = Place{Root: int(r.U16()), Depth: int(r.U8()), Prefix: r.U64()}
	for i := range h.Children {
		if suffix := r.Bytes(MaxHeader); len(suffix) > 0 {
			h.Children[i] = h.Home + string(suffix)
		}
	}
	rest := r.Raw(r.Left())
	if h.canBeOrdered() {
		rest, h.Ordered = bytes.CutPrefix(rest, []byte(orderedField))
	}
	if len(rest) > 0 {
		h.Extra = bytes.Clone(rest)
	}
	if r.Err() != nil || uint64(h.RouteDepth) != depth || !h.Valid() || !h.validPlace() {
		return Header{}, false
	}
	return h, true
}

func (h *Header) validPlace() bool {
	if h.Root >= h.Roots || h.Depth > MaxDepth || h.Prefix<<h.Depth != 0 {
		return false
	}
	return h.Children == [2]string{} || h.Depth < MaxDepth && h.Children[0] != "" && h.Children[1] != "" && h.Children[0] != h.Children[1]
}
