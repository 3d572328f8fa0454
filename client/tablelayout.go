package client

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
)

// The number of a table's shards.
const (
	DefaultShards = 16
	MaxShards     = 256
)

const (
	descriptorFormat = 1
	maxDescriptor    = 1024 // bytes
	maxSeparator     = 16   // bytes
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
	return &Error{Outcome: pbft.OutcomeNotDone, Err: kind, Cause: fmt.Sprintf(cause, args...), Next: next}
}

// TableLayout says how a table spreads its keys. It cannot change.
//
// A key's route is its prefix up to and including the RouteDepth-th RouteSeparator, or
// the whole key if it has no such prefix. Keys with the same route are in the same shard.
type TableLayout struct {
	Shards         int    `json:"shards"`          // DefaultShards if 0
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

// route returns a key's route, and whether all keys with that prefix share it.
func (l TableLayout) route(key []byte) (route []byte, isPrefix bool) {
	rest := key
	for range l.RouteDepth {
		if _, rest, isPrefix = bytes.Cut(rest, []byte(l.RouteSeparator)); !isPrefix {
			break
		}
	}
	if !isPrefix {
		return key, false
	}
	return key[:len(key)-len(rest)], true
}

// inOneRoute reports whether all keys of an interval have the route of its first.
func (l TableLayout) inOneRoute(keys kv.Interval) bool {
	route, isPrefix := l.route(keys.Key)
	return len(keys.End) == 0 || isPrefix && string(keys.End) != "\x00" && bytes.Compare(keys.End, kv.Prefix(route).End) <= 0
}

// routeOf returns the route that all keys of a transaction share.
func (l TableLayout) routeOf(txn kv.Txn) (first []byte, _ error) {
	for i, keys := range appendIntervals(nil, txn) {
		switch route, _ := l.route(keys.Key); {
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

// descriptor is the stored description of a table.
type descriptor struct {
	Format int    `json:"format"`
	ID     string `json:"id"` // random, so that a table never inherits the shards of a deleted one
	TableLayout
}

var (
	tableName = regexp.MustCompile(`^[\pL\pM\pN_.-]+$`) // a counted repetition takes milliseconds to compile, at every start
	shardName = regexp.MustCompile(tableIndexSuffix + `/[^/]+/[a-z2-7]{12}-\d+$`)
	tableID   = regexp.MustCompile(`^[a-z2-7]{12}$`)
)

func decodeDescriptor(raw []byte) (d descriptor, ok bool) {
	ok = len(raw) <= maxDescriptor && json.Unmarshal(raw, &d) == nil
	return d, ok && d.Format == descriptorFormat && tableID.MatchString(d.ID) && d.check() == nil
}

func (d *descriptor) shardOf(key []byte) int {
	route, _ := d.route(key)
	var buffer [128]byte
	sum := sha256.Sum256(append(append(buffer[:0], d.ID...), route...))
	return int(binary.BigEndian.Uint64(sum[:]) % uint64(d.Shards))
}

// keyspaces names the shards. Shard i gets the first numbered name that hashes into the
// i-th of equal parts of the hash space, which spreads even a few shards over the groups.
func (d *descriptor) keyspaces(prefix string) []string {
	names := make([]string, d.Shards)
	for number, missing := 0, d.Shards; missing > 0; number++ {
		name := fmt.Sprintf("%s%s-%d", prefix, d.ID, number)
		if i := directory.Position([]byte(name)) * uint64(d.Shards) >> 32; names[i] == "" {
			names[i], missing = name, missing-1
		}
	}
	return names
}
