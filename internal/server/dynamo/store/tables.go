package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Table is a table with its schema as of one moment.
type Table struct {
	Schema    *schema.Table
	revision  int64     // of the schema's row
	value     []byte    // of that row
	firstSeen time.Time // when this Store first read this version of the schema
	asked     time.Time // when the read of the schema began
	fanOut    int       // see FanOut
	lapse     *lapse    // may be nil; see inTerm
	*handle
}

// FanOut returns the table for so many writes or reads of leaves that one request makes at the same time.
func (t *Table) FanOut(calls int) *Table {
	if calls <= 1 {
		return t
	}
	marked := *t
	marked.fanOut = calls
	return &marked
}

// rowsFor returns the rows for so many concurrent calls, or for those of FanOut if they are more.
func (t *Table) rowsFor(calls int) *client.Table {
	return t.rows.ControlPlane().FanOut(max(calls, t.fanOut))
}

// handle is what stays the same for as long as a table exists.
type handle struct {
	stored    string // the name of the Tagma table
	rows      *client.Table
	fences    fences
	sizes     rowSizes // of items
	entries   rowSizes
	contended contendedRows
	sweeps    sweepTimes
	cuts      cuts
	shardList atomic.Pointer[ShardList]
	counts    tableCounts
	surveys   surveys
	rechecks  rechecks
	lossUnder atomic.Pointer[schema.Table] // the schema of the last NoteLoss
	denied    atomic.Bool                  // see mayTakeOver
	// periodChecked says that no shard has had too short a period for the stream; see restorePeriod.
	periodChecked atomic.Bool
}

// tableID tells a table from all others. Its ID alone does not, because a copy that was restored under another name has the same.
type tableID struct{ stored, id string }

func (h *handle) id() tableID { return tableID{h.stored, h.rows.ID()} }

// Tables are tables by their names.
type Tables map[string]*Table

var schemaKey = kv.Key(schema.Row)

// unchanged is the condition that the table still has this schema.
func (t *Table) unchanged() kv.Compare { return kv.ModIs(schema.Row, t.revision) }

// identical is unchanged for a write that must not outlast a restore, which edits the schema and keeps its revision.
func (t *Table) identical() []kv.Compare {
	return []kv.Compare{t.unchanged(), kv.ValueIs(schema.Row, t.value)}
}

// A Tagma table that is not a whole DynamoDB table counts as none.
var (
	errNoSchema    = fmt.Errorf("%w: its creation is unfinished", client.ErrNoTable)
	errHalfDeleted = fmt.Errorf("%w: its deletion is unfinished", client.ErrNoTable)
)

// MaxStoredName is the longest name that a Tagma table can have.
const MaxStoredName = 64

// keptOfLongName is how much of a name remains when it is shortened.
const keptOfLongName = MaxStoredName/2 - 1

// storedName returns the name of the Tagma table. All names that could look like a shortened one are shortened.
func storedName(name string) string {
	if len(name) < MaxStoredName {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s.%x", name[:keptOfLongName], sum[:MaxStoredName/4])
}

// StoredName returns the name of the Tagma table that holds a DynamoDB table.
func StoredName(name string) string { return storedName(name) }

// open reads a table afresh. With errNoSchema and errHalfDeleted it returns a Table that has only its handle.
func (s *Store) open(ctx context.Context, stored string) (*Table, error) {
	rows, err := s.client.Table(ctx, stored)
	if err != nil {
		s.forget(stored, err)
		return nil, err
	}
	h := &handle{stored: stored, rows: rows.Raw()}
	if known := s.cached(stored); known != nil && known.rows.ID() == rows.ID() {
		h = known.handle
	}
	return s.reload(ctx, h)
}

// reload is open for a table that is known.
func (s *Store) reload(ctx context.Context, h *handle) (*Table, error) {
	t, err := readSchema(ctx, h)
	if err != nil {
		s.forget(h.stored, err)
		return t, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.tables[h.stored]; known != nil && known.handle == h && known.Schema.Version == t.Schema.Version {
		t.firstSeen = known.firstSeen
	}
	s.tables[h.stored] = t
	return t, nil
}

// readSchema is reload without the cache.
func readSchema(ctx context.Context, h *handle) (*Table, error) {
	t := &Table{handle: h, asked: time.Now()}
	pair, found, err := h.rows.Get(ctx, schema.Row)
	switch {
	case errors.Is(err, client.ErrNoTable):
		err = errHalfDeleted
	case err == nil && !found:
		err = errNoSchema
	case err == nil:
		if t.Schema, err = schema.Decode(pair.Value); err != nil {
			err = apierr.Invalid("The gateway cannot read the schema of table %s, because %v. Upgrade the gateway if a newer one has written it.", h.stored, err)
		}
	}
	if err == nil {
		err = bindStreams(ctx, h.rows, t.Schema)
	}
	if err != nil {
		return t, err
	}
	if storedName(t.Schema.Name) != h.stored { // it was restored under another name
		t.Schema.Name = h.stored
	}
	t.revision, t.value, t.firstSeen = pair.Mod, pair.Value, time.Now()
	return t, nil
}

func (s *Store) cached(stored string) *Table {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.tables[stored]
}

// forget drops a table from the cache, unless the error only says that the cluster did not answer.
func (s *Store) forget(stored string, err error) {
	if code := Explain(err).Code; code != apierr.Throttling && code != apierr.Internal {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.tables, stored)
	}
}

// Use calls do with some tables, as they are cached. If do fails in a way that an outdated schema can cause, and one of
// them has indeed changed, it calls do once more. do must have had no effect if it fails in such a way.
func (s *Store) Use(ctx context.Context, names []string, do func(Tables) error) error {
	tables, err := s.lookUp(ctx, names, true)
	if err != nil {
		return err
	}
	err = do(tables)
	if client.Unknown(err) || !errors.Is(err, client.ErrNoTable) && !apierr.Is(err, apierr.Validation) {
		return err
	}
	fresh, failed := s.lookUp(ctx, names, false)
	if failed != nil {
		return failed
	} else if apierr.Is(err, apierr.Validation) && maps.EqualFunc(tables, fresh, func(a, b *Table) bool { return a.Schema.Version == b.Schema.Version }) {
		return err
	}
	return do(fresh)
}

func (s *Store) lookUp(ctx context.Context, names []string, useCache bool) (_ Tables, err error) {
	tables := make(Tables, 1)
	for _, name := range names {
		if tables[name] != nil {
			continue
		}
		stored := storedName(name)
		var t *Table
		if useCache {
			t = s.inTerm(stored)
		}
		if t == nil || t.Schema.Deleting {
			if t, err = s.open(ctx, stored); err != nil {
				return nil, err
			} else if t.Schema.Deleting {
				return nil, errHalfDeleted
			}
		}
		tables[name] = t
	}
	return tables, nil
}

// Unavailable opens those of some tables that are not cached, and returns the errors of the ones that lack a quorum.
// A batch leaves those out, and goes on with the others.
func (s *Store) Unavailable(ctx context.Context, names []string) map[string]error {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) == 1 { // there are no others
		return nil
	}
	names = slices.DeleteFunc(names, func(name string) bool { return s.cached(storedName(name)) != nil })
	errs := make([]error, len(names))
	_ = async.Each(len(names), readsAtOnce, func(i int) error { // each table has its own error
		_, errs[i] = s.open(ctx, storedName(names[i]))
		return nil
	})
	unavailable := map[string]error{}
	for i, err := range errs {
		if IsUnavailable(err) {
			unavailable[names[i]] = err
		}
	}
	return unavailable
}

// Knows reports whether a table existed when the Store last read it. It does not contact the cluster.
func (s *Store) Knows(name string) bool {
	t := s.cached(storedName(name))
	return t != nil && !t.Schema.Deleting
}

// known returns the stored names of the cached tables.
func (s *Store) known() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Keys(s.tables))
}
