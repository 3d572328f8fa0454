package series

import (
	"bytes"
	"cmp"
	"context"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// Selection chooses the rows that a group's next layer needs, so that no others are fetched. It
// implements host.Selection. The first pass wants the rows in which the trees differ from the cache's.
// That tells how much the layer repeats, and the second pass wants so much of the unchanged rows.
//
// For example, if 10 MB of 1 GB have changed, the first pass fetches those, and the second the 25 MB
// that follow the key at which the previous layer has stopped repeating.
//
// Safety does not depend on the choice: a layer repeats only rows that it has, and writing it fails
// if a changed one is missing.
type Selection struct {
	cache   Series
	chain   Chain // of the previous backup
	file    *treeFile
	earlier engine.Trees
	bytes   int64 // of the previous state; see churn

	state   *engine.Engine
	changes *engine.Comparison // during a pass
	change  *engine.Entry      // its current entry; nil at its end
	churn   churn              // so far in this pass

	widened    bool
	whole      bool   // every row is wanted, because the chain starts again
	from, last []byte // the first and last key to repeat; a later transfer of a newer state keeps both
	budget     int64  // bytes by which that range may still grow
}

// Store returns the group's working copy as every engine must open it. s may be nil.
func (s *Selection) Store(rows *storage.PebbleRows) rowstore.Store {
	if s == nil {
		return rows
	}
	return seededStore{rows, s.file}
}

// Seed gives the empty working copy the trees of the previous backup, and compares their root with its chain's.
func (s *Selection) Seed(e *engine.Engine) (err error) {
	s.bytes = s.file.stateBytes
	s.earlier, err = engine.DecodeTrees(s.file.roots)
	if err != nil || e.Adopt(s.chain.Seq, s.chain.Record, s.earlier) != s.chain.Root {
		return s.cache.wrongRoot(&s.chain, err)
	}
	return e.Err()
}

// CacheBytesRead returns how much of the cached trees the backup has read. The working copy must be closed.
func (s *Selection) CacheBytesRead() int64 {
	if s == nil {
		return 0
	}
	return s.file.bytesRead
}

// Inspect names the engine that has the new trees.
func (s *Selection) Inspect(e *engine.Engine) { s.state = e }

// Rewind begins a pass.
func (s *Selection) Rewind() {
	s.changes, s.churn = s.state.CompareWith(s.earlier), churn{total: s.bytes}
	s.advance()
}

func (s *Selection) advance() {
	s.change = nil
	if c := s.changes; c.Next() {
		s.change = cmp.Or(c.New, c.Old)
		s.churn.replace(c.Old, c.New)
	}
}

// Wants reports whether the layer needs a row.
func (s *Selection) Wants(row *engine.Entry) bool {
	for s.change != nil && s.change.Compare(row) < 0 {
		s.advance()
	}
	needed := s.whole || (s.change != nil && s.change.Compare(row) == 0)
	if bytes.Compare(row.Key, s.from) < 0 {
		return needed
	}
	if s.budget > 0 && bytes.Compare(row.Key, s.last) > 0 {
		s.budget, s.last = s.budget-size(row), append(s.last[:0], row.Key...)
	}
	return needed || bytes.Compare(row.Key, s.last) <= 0
}

// NextWanted follows a row that Wants has refused. It returns the next key that may be wanted, or nil.
func (s *Selection) NextWanted(refused []byte) (key []byte) {
	if s.change != nil {
		key = s.change.Key
	}
	if bytes.Compare(refused, s.from) < 0 && (key == nil || bytes.Compare(s.from, key) < 0) {
		return s.from
	}
	return key
}

// Widen ends a pass, and asks for the second after the first.
func (s *Selection) Widen() bool {
	for s.change != nil {
		s.advance()
	}
	s.state, s.changes = nil, nil // a backup has many groups, and keeps only a few engines
	if s.widened {
		return false
	}
	s.widened, s.whole, s.budget = true, s.churn.restarts(), s.churn.repeats()
	return true
}

// fill writes the layer from the state of the last pass.
func (s *Selection) fill(ctx context.Context, e *engine.Engine, out *layerBuilder) error {
	c := e.CompareWith(s.earlier)
	defer c.Close()
	c.IncludeFrom(out.from)
	for ctx.Err() == nil && c.Next() && c.ReadValue() {
		x, d := c.New, written
		if c.Same {
			d = unchanged
		} else if x == nil {
			x, d = c.Old, removed
		}
		if !out.take(x, d) {
			break
		}
		if out.end != nil {
			c.StopIncluding()
		}
	}
	return cmp.Or(ctx.Err(), e.Err())
}
