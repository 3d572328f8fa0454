package changes

import (
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/machine"
)

// Pair has the fields of kv.KV, so that each converts to the other.
type Pair struct {
	Key, Value                  []byte
	Create, Mod, Version, Lease int64
}

// Event is one change of one key. Its revision is Pair.Mod.
type Event struct {
	Deleted  bool
	Pair     Pair
	Previous *Pair // as of the revision before; nil if the key is new, or nobody asked

	Row, PreviousRow *rowdigest.Row // that hold the two values; nil unless those are long
}

// Observer is told of the changes of one keyspace, in the order of their revisions.
type Observer interface {
	// Selects precedes every change. It reports whether anybody wants the event, and its previous value.
	Selects(revision int64, key []byte) (selected, previous bool)
	// Changed follows a Selects that returned true. The event's bytes are valid only during the call.
	Changed(Event)
	// DeleteDeferred says that a revision deletes keys of a span, and that later slots will write those events.
	DeleteDeferred(revision int64, keys Span)
	// LoggedOut says that a user's login at a client key was ended, or at every key if client is nil.
	// If the login has a secret, its hash follows the key. A login that only expires is not reported.
	LoggedOut(user string, client []byte)
}

// ObservedRows are the rows of a keyspace that may have subscribers.
type ObservedRows interface {
	// Observer returns nil unless the keyspace has subscribers and the batch has committed.
	Observer() Observer
	// Unmetered returns the same rows for reads that do not count towards the cost of the batch.
	Unmetered() machine.Rows
}

// ObserverOf returns the observer of some rows, or nil.
func ObserverOf(rows machine.Rows) Observer {
	if r, ok := rows.(ObservedRows); ok {
		return r.Observer()
	}
	return nil
}

// Head says where a keyspace stands.
type Head struct {
	Revision  int64
	Compacted int64
	Rules     Rules
}

// Rules changes whenever a Grant in the keyspace may change.
type Rules struct {
	Number  int64
	Enabled bool
}

// Grant is what a subscriber may see.
type Grant struct {
	Spans    []Span // ascending and disjoint; at most as many as the ranges and the user's permissions together
	Previous bool   // the subscriber wants previous values
	From     int64  // the first revision that it asked for
	Terms    Terms
	// Consulted are the machine's rows on which a RowSource has based the grant. The list is merged and short.
	Consulted []Span
}

// Terms are the conditions of a Grant. A subscription ends when they change.
type Terms struct {
	User       string   // empty while authentication is disabled
	Delegate   bool     // the client key may act for any user
	Generation int64    // see machine.LoginPolicy
	Login      [32]byte // the hash of the login's secret; zero if logins have none
	Period     uint64   // how often authentication had been disabled; zero if logins have no secret
}

// Source reads a keyspace for its subscriptions. call.Op is the subscriber's read of changes, which
// names the user, the keys, the first revision, and whether previous values are wanted.
type Source interface {
	// HeadKey is the key of the row that DecodeHead reads. It is one byte long.
	HeadKey() []byte
	// DecodeHead reads the value of that row, which is nil if the row is absent.
	DecodeHead(value []byte) Head
	// Authorize checks the call as a read would be checked, and returns the parts of the ranges that
	// the user may read. With loggedIn, the user's login is not looked up, because it may have expired
	// since the subscription opened. result is the outcome, encoded as that of a read.
	Authorize(rows machine.Rows, call machine.Call, ranges []Span, loggedIn bool) (g Grant, result []byte, ok bool)
	// History tells an observer of the changes from a revision on. It reports false if they are
	// compacted or too many, or if previous values are wanted and may be compacted.
	History(rows machine.Rows, call machine.Call, from int64, previous bool, o Observer) bool
}

// RowSource is a Source whose machine tells no Observer. Each of its revisions writes the head row, and
// then at most one row that is a change. Its grants depend on their Consulted rows, and not on Rules.
type RowSource interface {
	Source
	// DecodeChange reports whether a written row is a change. The event aliases the value.
	DecodeChange(key, value []byte) (Event, bool)
}

// RowNamer is a Source that can tell an operator what a lost row held.
type RowNamer interface {
	// NameRow describes a row of the machine by its key, which may be cut short. It reveals no secret.
	NameRow(row []byte) string
}
