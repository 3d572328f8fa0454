package client

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// The number of shards with which a table starts. DefaultShards is that of a fixed table, and
// the most that one gets by default which grows.
const (
	DefaultShards = 16
	MaxShards     = shard.MaxRoots
)

const (
	fixedFormat   = catalog.Fixed
	growingFormat = catalog.Growing
	orderedFormat = catalog.Ordered
	maxSeparator  = shard.MaxSeparator
)

// Errors within the Error of an operation on a table.
var (
	ErrNoTable     = errors.New("no such table")
	ErrTableExists = errors.New("the table exists")
	ErrCrossRoute  = errors.New("the operation spans several routes")
	// ErrTableArgument means an invalid name, layout, cursor or kind of operation.
	ErrTableArgument = errors.New("invalid argument for a table")
)

func tableError(kind error, next, cause string, args ...any) *Error {
	return &Error{Outcome: OutcomeNotDone, Err: kind, Cause: fmt.Sprintf(cause, args...), Next: next}
}

// TableLayout says how a table spreads its keys. It cannot change.
//
// A key's route is its prefix up to and including the RouteDepth-th RouteSeparator, or
// the whole key if it has no such prefix. Keys with the same route are in the same shard.
type TableLayout struct {
	Shards         int    `json:"shards"`          // at the start; for 0, see Client.CreateTable
	RouteSeparator string `json:"route_separator"` // empty: each key is its own route
	RouteDepth     int    `json:"route_depth"`     // with a separator, 1 if 0
}

func (l TableLayout) check() error {
	switch {
	case l.Shards < 1 || l.Shards > MaxShards:
		return tableError(ErrTableArgument, "choose another number", "a table has 1 to %d shards, not %d", MaxShards, l.Shards)
	case len(l.RouteSeparator) > maxSeparator || !utf8.ValidString(l.RouteSeparator):
		return tableError(ErrTableArgument, `use one such as "/"`, "a route separator is text of at most %d bytes", maxSeparator)
	case l.RouteDepth < 0 || (l.RouteDepth == 0) != (l.RouteSeparator == ""):
		return tableError(ErrTableArgument, "give a separator and a positive depth", "the route depth is %d and the separator is %q", l.RouteDepth, l.RouteSeparator)
	}
	return nil
}

// routing returns the part of a shard.Table that finds routes.
func (l TableLayout) routing() *shard.Table {
	return &shard.Table{Roots: l.Shards, Separator: l.RouteSeparator, RouteDepth: l.RouteDepth}
}

// inOneRoute reports whether all keys of an interval have the route of its first.
func (l TableLayout) inOneRoute(keys kv.Interval) bool {
	return l.routing().InOneRoute(keys.Key, keys.End)
}

// routeOf returns the route that all keys of a transaction share.
func (l TableLayout) routeOf(txn kv.Txn) (first []byte, _ error) {
	for i, keys := range appendIntervals(nil, txn) {
		switch route, _ := l.routing().Route(keys.Key); {
		case !l.inOneRoute(keys):
			return nil, l.crossRoute("the transaction's range from %.64q to %.64q spans several routes", keys.Key, keys.End)
		case i == 0:
			first = route
		case !bytes.Equal(route, first):
			return nil, l.crossRoute("the transaction uses the routes %.64q and %.64q", first, route)
		}
	}
	return first, nil
}

func appendIntervals(list []kv.Interval, op kv.Op) []kv.Interval {
	switch op := op.(type) {
	case kv.Put:
		return append(list, kv.Interval{Key: op.Key})
	case kv.Range:
		return append(list, op.Interval)
	case kv.DeleteRange:
		return append(list, op.Interval)
	case kv.Txn:
		for _, c := range op.Compares {
			list = append(list, c.Interval)
		}
		for _, inner := range slices.Concat(op.Then, op.Else) {
			list = appendIntervals(list, inner)
		}
		return list
	}
	return append(list, allKeys)
}

var allKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}

func (l TableLayout) crossRoute(cause string, args ...any) error {
	next := "in this table each key is its own route: use one key, or create a table with a route separator to keep related keys together"
	if l.RouteDepth > 0 {
		next = fmt.Sprintf("in this table it ends with occurrence %d of %q: use keys that share that prefix", l.RouteDepth, l.RouteSeparator)
	}
	return tableError(ErrCrossRoute, "a route is the part of a key that selects its shard, and "+next, cause, args...)
}

// descriptor is a catalog.Descriptor with the exported layout.
type descriptor struct {
	Format int    `json:"format"`
	ID     string `json:"id"` // random, so that a table never inherits the shards of a deleted one
	TableLayout
}

func decodeDescriptor(raw []byte) (descriptor, bool) {
	d, ok := catalog.Decode(raw)
	return descriptor{d.Format, d.ID, TableLayout{d.Roots, d.Separator, d.RouteDepth}}, ok
}

func (d *descriptor) grows() bool { return d.Format == growingFormat || d.ordered() }

func (d *descriptor) ordered() bool { return d.Format == orderedFormat }

// table returns what the headers of its shards have in common.
func (d *descriptor) table(home string) shard.Table {
	t := d.routing()
	t.Home, t.ID = home, d.ID
	t.Ordered = d.ordered()
	return *t
}
