package kv

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// A split gives every leaf a copy of each lease. A shard therefore records the reach of a lease:
// the smallest subtree with the routes of its keys and those through which it is granted or renewed.
// Clients renew and revoke the copies within it (docs/internals/protocol/splits.md#leases).
//
//	reach  13 id 8 → origin 1, depth 1, prefix 8, routed 1
//
// A lease from before an upgrade has no reach. If a shard has too many leases to look at in one slot,
// its leaves get a default reach under the ID 0. An empty row exempts the leases that they grant later.
const (
	tagReach = 13

	defaultReach = 0    // the ID of no lease
	switchLeases = 1024 // leases in which a switch looks for a missing reach
)

type reach struct {
	shard.Place
	// origin is the depth of the shard that first recorded it. A lease that a descendant grants
	// under the same ID has a greater one.
	origin uint8
	routed bool // it includes a route through which the lease was granted or renewed
}

func reachKey(id int64) []byte { return binary.BigEndian.AppendUint64([]byte{tagReach}, uint64(id)) }

func (r reach) write(rows machine.Rows, id int64) {
	var w wire.Writer
	w.U8(r.origin)
	w.U8(uint8(r.Depth))
	w.U64(r.Prefix)
	w.Bool(r.routed)
	rows.Set(reachKey(id), w.B)
}

// reaches are those of one shard's leases. The zero value, for other keyspaces and for older
// protocol versions, reads and writes no row.
type reaches struct {
	rows   machine.Rows
	header shard.Header
}

func (s *store) reaches() reaches {
	if s.shard == servingShard && protocol.Has(s.protocol, protocol.SplitLeases) {
		if h, ok := s.header(); ok {
			return reaches{s.rows, h}
		}
	}
	return reaches{}
}

// of returns a lease's reach, which is the shard itself unless one is stored.
func (x reaches) of(id int64) (r reach, stored bool) {
	r = reach{Place: x.header.Place, origin: uint8(x.header.Depth)}
	if x.rows == nil {
		return r, false
	}
	value, stored := x.rows.Get(reachKey(id))
	if !stored {
		value, _ = x.rows.Get(reachKey(defaultReach))
	}
	if len(value) > 0 {
		from := wire.NewReader(value)
		r.origin, r.Depth, r.Prefix, r.routed = from.U8(), int(from.U8()), from.U64(), from.Bool()
		if from.Done() != nil {
			panic("kv: the row of a lease's reach is corrupt")
		}
	}
	return r, len(value) > 0
}

// excludeShard reports whether the shard has a copy of a lease that its holder does not renew.
func (x reaches) excludeShard(id int64) bool {
	r, _ := x.of(id)
	return r.routed && !r.Overlaps(x.header.Place)
}

// addKey precedes the attachment of a key.
func (x reaches) addKey(l lease, key []byte) {
	if x.rows != nil {
		x.add(l, x.header.Locate(key), false)
	}
}

// addRoute follows a grant or a renewal through a route.
func (x reaches) addRoute(id int64, route uint64) {
	if p := (shard.Point{Root: x.header.Root, Bits: route}); x.rows != nil && x.header.Covers(p) {
		l, _ := readLease(x.rows, id)
		x.add(l, p, true)
	}
}

func (x reaches) add(l lease, p shard.Point, routed bool) {
	old, stored := x.of(l.id)
	if routed && !old.Overlaps(x.header.Place) {
		return // the copies within the reach would not learn of it
	}
	r := old
	if !stored {
		r.Place = p.Place()
		if keys, ok := x.placeOfKeys(l); ok {
			r.Place = keys
		}
	}
	r.Place, r.routed = r.Join(p.Place()), r.routed || routed
	if !stored || r != old {
		r.write(x.rows, l.id)
	}
}

// placeOfKeys covers the keys that a lease got before the upgrade of its cluster or its table.
func (x reaches) placeOfKeys(l lease) (_ shard.Place, hasKeys bool) {
	if l.weight == 0 {
		return shard.Place{}, false
	}
	keys := (&store{rows: x.rows}).leaseSpan(l.id)
	if keys.Key != nil && (bytes.Equal(keys.Key, keys.End[:len(keys.End)-1]) || x.header.InOneRoute(keys.Key, keys.End)) {
		return x.header.Locate(keys.Key).Place(), true
	}
	return x.header.Place, keys.Key != nil
}

func (x reaches) remove(id int64) {
	if x.hasRow(id) {
		x.rows.Delete(reachKey(id))
	}
}

// addLease follows a grant.
func (x reaches) addLease(id int64) {
	if x.hasRow(defaultReach) {
		x.rows.Set(reachKey(id), nil)
	}
}

func (x reaches) hasRow(id int64) (ok bool) {
	if x.rows != nil {
		_, ok = x.rows.Get(reachKey(id))
	}
	return ok
}

// completeIn gives the leaves of a split the reach of leases that have not been used since an
// upgrade. It looks at those that end last, because the others are renewed more often.
func (x reaches) completeIn(leaves []machine.Rows) {
	if x.rows == nil {
		return
	}
	var ids []int64
	x.rows.ScanBack(dueKey(true, 0, 0), []byte{tagDue + 1}, func(row, _ []byte) bool {
		ids = append(ids, int64(binary.BigEndian.Uint64(row[10:])))
		return len(ids) < switchLeases
	})
	if whole, stored := x.of(defaultReach); len(ids) == switchLeases && !stored {
		for _, leaf := range leaves {
			whole.write(leaf, defaultReach)
		}
	}
	for _, id := range ids {
		r, stored := x.of(id)
		if stored {
			continue
		}
		l, _ := readLease(x.rows, id)
		if keys, ok := x.placeOfKeys(l); ok {
			r.Place = keys
			for _, leaf := range leaves {
				r.write(leaf, id)
			}
		}
	}
}
