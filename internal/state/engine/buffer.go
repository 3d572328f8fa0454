package engine

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// buffer is an ordered map of the rows written between two checkpoints. Keys and values
// lie in large chunks and cells refer to them by offset, so the garbage collector has
// almost nothing to trace. A frozen buffer is immutable.
type buffer struct {
	pages  []*page  // ascending; none is empty
	bounds [][]byte // the first key of every page but the first
	chunks [][]byte // append-only
	rows   int
	size   int    // bytes of chunks and cells
	spill  []byte // key prefix of the rows that hold spilled values

	digests []wire.Digest // append-only; of the values that were hashed ahead of the checkpoint, at most maxDigests
	shared  bool          // it is a View's copy, and must not change its pages

	generation uint64 // counts the Views that were taken; they may share pages of earlier generations

	// Many kinds of rows are written in key order, or again and again, and kinds differ in the
	// length of their keys. Only upsert uses the hints, because jobs share a frozen buffer.
	hints [64]hint // by key length
}

// hint is the place of an earlier write. Later ones may have moved the cell.
type hint struct{ page, at int32 }

const (
	pageCells = 64
	cellSize  = 56 // including its share of a page's free space
	minChunk  = 1 << 10
	maxChunk  = 256 << 10

	maxDigests = 1<<16 - 1
)

// page is a sorted run of cells. Searches compare heads first, which saves a cache miss
// for each key that they need not read.
type page struct {
	count  int
	shared int               // length of the prefix common to all keys between the page's bounds
	heads  [pageCells]uint32 // the next bytes of each key
	cells  [pageCells]cell

	generation uint64
}

func (p *page) head(key []byte) uint32 {
	if len(key) >= p.shared+4 {
		return binary.BigEndian.Uint32(key[p.shared:])
	}
	var next [4]byte
	copy(next[:], key[p.shared:])
	return binary.BigEndian.Uint32(next[:])
}

type span struct{ chunk, offset, size uint32 }

type cell struct {
	key, value span
	slot       uint32 // the low bits of the slot that wrote it last
	kind       cellKind
	digest     uint16 // 1 + the index of an inline value's digest in buffer.digests, or 0
}

type cellKind uint8

const (
	inline  cellKind = iota
	deleted          // has no value
	spilled          // value is the digest and length of a value that the backend holds
)

func (b *buffer) bytes(s span) []byte { return b.chunks[s.chunk][s.offset:][:s.size:s.size] }

func (b *buffer) keep(data []byte) span {
	last := len(b.chunks) - 1
	if last < 0 || len(b.chunks[last])+len(data) > cap(b.chunks[last]) {
		size := max(len(data), minChunk)
		if last >= 0 && len(data) < maxChunk/8 { // little is wasted between large values
			size = max(size, min(2*len(b.chunks[last]), maxChunk, b.size/8))
		}
		b.chunks, b.size, last = append(b.chunks, make([]byte, 0, size)), b.size+size, last+1
	}
	at := len(b.chunks[last])
	b.chunks[last] = append(b.chunks[last], data...)
	return span{uint32(last), uint32(at), uint32(len(data))}
}

// search returns where key is or would be inserted, which may be the end of a page.
func (b *buffer) search(key []byte) (n, at int, found bool) {
	if len(b.pages) == 0 {
		return 0, 0, false
	}
	n = b.pageOf(key)
	at, found = b.searchPage(b.pages[n], key)
	return n, at, found
}

func (b *buffer) pageOf(key []byte) int {
	return sort.Search(len(b.bounds), func(i int) bool { return bytes.Compare(b.bounds[i], key) > 0 })
}

// searchNear is search that first tries the hinted cell, the place after it, and the rest of its page.
func (b *buffer) searchNear(h hint, key []byte) (n, at int, found bool) {
	n, at = int(h.page), int(h.at)
	if n > 0 && bytes.Compare(key, b.bounds[n-1]) < 0 || n < len(b.bounds) && bytes.Compare(key, b.bounds[n]) >= 0 {
		return b.search(key)
	}
	p := b.pages[n]
	if at < p.count {
		switch order := bytes.Compare(key, b.bytes(p.cells[at].key)); {
		case order == 0:
			return n, at, true
		case order > 0 && (at+1 == p.count || bytes.Compare(key, b.bytes(p.cells[at+1].key)) < 0):
			return n, at + 1, false
		}
	}
	at, found = b.searchPage(p, key)
	return n, at, found
}

func (b *buffer) searchPage(p *page, key []byte) (at int, found bool) {
	head := p.head(key)
	return sort.Find(p.count, func(i int) int {
		if head != p.heads[i] {
			return cmp.Compare(head, p.heads[i])
		}
		return bytes.Compare(key, b.bytes(p.cells[i].key))
	})
}

// upsert returns the cell of key, valid until the next call, and whether it existed.
func (b *buffer) upsert(key []byte) (c *cell, existed bool) {
	if len(b.pages) == 0 {
		b.pages = append(b.pages, &page{})
	}
	h := &b.hints[len(key)%len(b.hints)]
	n, at, existed := b.searchNear(*h, key)
	*h = hint{int32(n), int32(at)}
	p := b.ownPage(n)
	if existed {
		return &p.cells[at], true
	}
	if p.count == pageCells {
		b.split(n)
		return b.upsert(key)
	}
	copy(p.heads[at+1:], p.heads[at:p.count])
	copy(p.cells[at+1:], p.cells[at:p.count])
	p.heads[at], p.cells[at] = p.head(key), cell{key: b.keep(key)}
	p.count, b.rows, b.size = p.count+1, b.rows+1, b.size+cellSize
	return &p.cells[at], false
}

// split halves page n.
func (b *buffer) split(n int) {
	const half = pageCells / 2
	left := b.pages[n]
	right := &page{count: half, shared: left.shared, generation: b.generation}
	left.count = half
	copy(right.heads[:], left.heads[half:])
	copy(right.cells[:], left.cells[half:])
	b.pages = slices.Insert(b.pages, n+1, right)
	b.bounds = slices.Insert(b.bounds, n, bytes.Clone(b.bytes(right.cells[0].key)))
	for i := max(n, 1); i <= n+1 && i < len(b.bounds); i++ {
		if p, shared := b.pages[i], shape.Shared(b.bounds[i-1], b.bounds[i]); shared != p.shared {
			p.shared = shared
			for j := range p.count {
				p.heads[j] = p.head(b.bytes(p.cells[j].key))
			}
		}
	}
}

// cells yields every key with its cell, in ascending order.
func (b *buffer) cells(yield func([]byte, *cell) bool) {
	for _, p := range b.pages {
		for i := range p.count {
			if !yield(b.bytes(p.cells[i].key), &p.cells[i]) {
				return
			}
		}
	}
}

// length returns the length of a cell's value, or packed.Deleted.
func (b *buffer) length(c *cell) uint64 {
	switch c.kind {
	case deleted:
		return packed.Deleted
	case spilled:
		return binary.BigEndian.Uint64(b.bytes(c.value)[sha256.Size:])
	}
	return uint64(c.value.size)
}

// value returns a cell's value. stored reads the backend, for a spilled one.
func (b *buffer) value(c *cell, stored func(key []byte) ([]byte, bool)) ([]byte, bool) {
	if c.kind != spilled {
		return b.bytes(c.value), c.kind == inline
	}
	key := b.bytes(c.key)
	if value, ok := stored(slices.Concat(b.spill, key)); ok {
		return value, true
	}
	return stored(key) // saving the buffer has moved it
}

// digest returns the SHA-256 of the value of a cell that is not deleted.
func (b *buffer) digest(c *cell) wire.Digest {
	switch {
	case c.kind == spilled:
		return wire.Digest(b.bytes(c.value))
	case c.digest != 0:
		return b.digests[c.digest-1]
	}
	return sha256.Sum256(b.bytes(c.value))
}

// keepDigest hashes the value of a cell of the active buffer, so that neither the checkpoint nor a reader does it again.
func (b *buffer) keepDigest(n, at int) {
	if c := &b.pages[n].cells[at]; c.kind == inline && c.digest == 0 && !b.shared && len(b.digests) < maxDigests {
		b.digests, b.size = append(b.digests, b.digest(c)), b.size+sha256.Size
		b.ownPage(n).cells[at].digest = uint16(len(b.digests))
	}
}

// changes hashes the values, adds them to a cache, and returns the rows in ascending order.
func (b *buffer) changes(cache *rowstore.Values) []packed.Row {
	rows := make([]packed.Row, 0, b.rows)
	for key, c := range b.cells {
		row := packed.Row{Key: key, Length: b.length(c)}
		if c.kind != deleted {
			row.Value = b.digest(c)
		}
		if c.kind == inline {
			cache.AddWritten(row.Value, b.bytes(c.value))
		}
		rows = append(rows, row)
	}
	return rows
}

// bufferCursor is a cursor over a buffer.
type bufferCursor struct {
	buffer   *buffer
	page, at int
}

func (c *bufferCursor) seek(key []byte, back bool) []byte {
	if c.buffer.rows == 0 {
		return nil
	}
	if c.page, c.at, _ = c.buffer.search(key); !back {
		c.at--
	}
	return c.step(back)
}

func (c *bufferCursor) step(back bool) []byte {
	switch pages := c.buffer.pages; {
	case !back && c.at+1 < pages[c.page].count:
		c.at++
	case !back && c.page+1 < len(pages):
		c.page, c.at = c.page+1, 0
	case back && c.at > 0:
		c.at--
	case back && c.page > 0:
		c.page, c.at = c.page-1, pages[c.page-1].count-1
	default:
		return nil
	}
	return c.buffer.bytes(c.cell().key)
}

func (c *bufferCursor) cell() *cell { return &c.buffer.pages[c.page].cells[c.at] }

func (c *bufferCursor) length() uint64 { return c.buffer.length(c.cell()) }
