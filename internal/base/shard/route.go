package shard

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Bounds of a Table.
const (
	MaxRoots     = 256
	MaxSeparator = 16 // bytes
	IDLength     = 12 // characters of the lower-case base32 alphabet
	MaxDepth     = 64 // splits between a root and a descendant
)

// alphabet is that of IDs and of the names of children.
const alphabet = "abcdefghijklmnopqrstuvwxyz234567"

// Table is what all shards of a table have in common. It never changes.
type Table struct {
	Home       string // the keyspace of the descriptor; it ends with "/" and begins every shard's name
	ID         string
	Roots      int
	Separator  string // empty: each key is its own route
	RouteDepth int    // occurrences of Separator in a route; 0 without one
	Ordered    bool   // routes with a tag are placed by their own numbers; see ordered.go
}

// Valid reports whether the fields are within their bounds.
func (t *Table) Valid() bool {
	return strings.HasSuffix(t.Home, "/") && len(t.ID) == IDLength && strings.Trim(t.ID, alphabet) == "" &&
		t.Roots >= 1 && t.Roots <= MaxRoots && len(t.Separator) <= MaxSeparator && utf8.ValidString(t.Separator) &&
		t.RouteDepth >= 0 && (t.RouteDepth == 0) == (t.Separator == "") && (!t.Ordered || t.canBeOrdered())
}

// Route returns a key's route, and whether all keys with that prefix share it.
func (t *Table) Route(key []byte) (route []byte, isPrefix bool) {
	rest := key
	for range t.RouteDepth {
		if _, rest, isPrefix = bytes.Cut(rest, []byte(t.Separator)); !isPrefix {
			break
		}
	}
	if !isPrefix {
		return key, false
	}
	return key[:len(key)-len(rest)], true
}

// InOneRoute reports whether all keys of an interval, written as in package kv, have the
// route of its first.
func (t *Table) InOneRoute(key, end []byte) bool {
	if len(end) == 0 {
		return true
	}
	route, isPrefix := t.Route(key)
	if !isPrefix || string(end) == "\x00" {
		return false
	}
	past := bytes.Clone(route)
	past[len(past)-1]++ // a separator is UTF-8, so it does not end with 0xff
	return bytes.Compare(end, past) <= 0
}

// Point is the hash of a route.
type Point struct {
	Root int
	Bits uint64 // the highest selects a child of the root
}

// Bit returns the child, 0 or 1, that holds the point below a shard of a depth under MaxDepth.
func (p Point) Bit(depth int) int { return int(p.Bits >> (MaxDepth - 1 - depth) & 1) }

// Locate returns the point of a key's route.
func (t *Table) Locate(key []byte) Point {
	route, _ := t.Route(key)
	if tag, ok := t.tagOf(route); ok {
		return t.PointAt(numberOf(route[len(tag):]))
	}
	var buffer [128]byte
	sum := sha256.Sum256(append(append(buffer[:0], t.ID...), route...))
	return Point{int(binary.BigEndian.Uint64(sum[:]) % uint64(t.Roots)), binary.BigEndian.Uint64(sum[8:])}
}

// Place is the points of one root whose Bits begin with the highest Depth bits of Prefix.
// The other bits of Prefix are 0.
type Place struct {
	Root   int
	Depth  int
	Prefix uint64
}

// Covers reports whether a point lies in the place.
func (p Place) Covers(x Point) bool {
	return x.Root == p.Root && (x.Bits^p.Prefix)>>(MaxDepth-p.Depth) == 0
}

// Within reports whether p is q or a descendant of q.
func (p Place) Within(q Place) bool { return p.Depth >= q.Depth && q.Covers(Point{p.Root, p.Prefix}) }

// Overlaps reports whether two places have a point in common.
func (p Place) Overlaps(q Place) bool { return p.Within(q) || q.Within(p) }

// Place returns the place that has only this point.
func (p Point) Place() Place { return Place{p.Root, MaxDepth, p.Bits} }

// Join returns the smallest place that includes two of one root.
func (p Place) Join(q Place) Place {
	depth := min(p.Depth, q.Depth, bits.LeadingZeros64(p.Prefix^q.Prefix))
	return Place{p.Root, depth, p.Prefix >> (MaxDepth - depth) << (MaxDepth - depth)}
}

// Child returns one half, 0 or 1, of a place whose depth is under MaxDepth.
func (p Place) Child(bit int) Place {
	return Place{p.Root, p.Depth + 1, p.Prefix | uint64(bit)<<(MaxDepth-1-p.Depth)}
}

// String is the root's number and, for a descendant, a slash and its bits, as in "3/01".
func (p Place) String() string {
	text := strconv.AppendInt(nil, int64(p.Root), 10)
	if p.Depth > 0 {
		text = append(text, '/')
	}
	for depth := range p.Depth {
		text = append(text, '0'+byte(Point{Bits: p.Prefix}.Bit(depth)))
	}
	return string(text)
}

// RootNames returns the keyspaces of the roots. Root i gets the first numbered name that hashes
// into the i-th of equal parts of the hash space, which spreads even a few roots over the groups.
func (t *Table) RootNames() []string {
	names := make([]string, t.Roots)
	for number, missing := 0, t.Roots; missing > 0; number++ {
		name := t.Home + t.ID + "-" + strconv.Itoa(number)
		sum := sha256.Sum256([]byte(name)) // its first 32 bits are directory.Position
		if i := uint64(binary.BigEndian.Uint32(sum[:])) * uint64(t.Roots) >> 32; names[i] == "" {
			names[i], missing = name, missing-1
		}
	}
	return names
}

// childSuffix is the characters that tell the children of a table apart.
const childSuffix = 7

// ChildName returns one of many possible keyspaces for a shard at a place below a root. No
// root has such a name, but another child may. It has 20 bytes after Home.
func (t *Table) ChildName(p Place, attempt uint64) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(t.ID+p.String()), attempt))
	name := append([]byte(t.Home+t.ID), '.')
	for _, b := range sum[:childSuffix] {
		name = append(name, alphabet[b%32])
	}
	return string(name)
}

// HomeOf returns the Home of the table to which a keyspace belongs by its name, as its home
// or as a shard. The name alone does not show that such a table exists.
func HomeOf(keyspace string) (home string, ok bool) {
	at := strings.LastIndexByte(keyspace, '/')
	if at < 0 {
		return "", false
	}
	home, last := keyspace[:at+1], keyspace[at+1:]
	index := home[:max(strings.LastIndexByte(home[:at], '/'), 0)]
	if !strings.HasSuffix(index, "/tables") || len(index)+1 == at {
		return "", false
	}
	return home, last == "" || len(last) > IDLength+1 && strings.Trim(last[:IDLength], alphabet) == "" && strings.Contains("-.", last[IDLength:IDLength+1])
}

// IsIndex reports whether a keyspace has the name of the index of another one's tables.
func IsIndex(keyspace string) bool {
	parent, ok := strings.CutSuffix(keyspace, "/tables")
	return ok && parent != ""
}
