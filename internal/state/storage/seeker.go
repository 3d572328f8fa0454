package storage

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

const (
	maxSteps      = 8  // over rows and tombstones, in one Get
	firstSeeks    = 4  // before the first steps
	seeksUntilTry = 32 // at most, after steps that did not reach their row
)

// seeker reads rows that are known to exist. A seek visits every level of the store and a step
// only one, so a long run of neighbouring rows is read by steps. No Get walks a run of tombstones,
// for which no client would pay.
type seeker struct {
	r     *PebbleRows
	it    *pebble.Iterator
	limit []byte // the wanted key and a zero byte
	key   []byte
	steps int // left in this Get
	seeks int // left until steps are tried

	// backOff is the number of seeks after the next steps that fail. It is 0 in a run of neighbouring rows,
	// so that the jump to another run costs one seek, and it grows while rows are read in no order.
	backOff int
}

// NewReader implements rowstore.Backend.
func (b backend) NewReader() rowstore.Reader { return b.FixRows() }

// FixRows implements rowstore.Backend. An iterator of Pebble sees no later commit.
func (b backend) FixRows() rowstore.FixedRows {
	s := &seeker{r: b.PebbleRows, seeks: firstSeeks}
	var err error
	s.it, err = b.db.NewIter(&pebble.IterOptions{SkipPoint: s.countStep})
	b.check(err)
	return s
}

// NewReader implements rowstore.FixedRows.
func (s *seeker) NewReader() rowstore.Reader {
	clone := &seeker{r: s.r, seeks: firstSeeks}
	if s.it != nil {
		var err error
		clone.it, err = s.it.Clone(pebble.CloneOptions{IterOptions: &pebble.IterOptions{SkipPoint: clone.countStep}})
		s.r.check(err)
	}
	return clone
}

// countStep skips nothing. It is Pebble's only call for each tombstone passed, and Pebble limits a
// step only by key, so it ends a long step by lowering that limit below every row. Only the cost
// of a Get depends on this (TestReaderCost).
func (s *seeker) countStep([]byte) bool {
	if s.steps--; s.steps == 0 {
		clear(s.limit)
	}
	return false
}

// Get implements rowstore.Reader.
func (s *seeker) Get(key []byte) ([]byte, bool) {
	if s.r.Err() != nil {
		return nil, false
	}
	s.key = append(append(s.key[:0], rowPrefix), key...)
	if !s.step() && (!s.it.SeekGE(s.key) || !bytes.Equal(s.it.Key(), s.key)) {
		s.r.check(s.it.Error())
		return nil, false
	}
	value, err := s.it.ValueAndErr()
	s.r.check(err)
	return value, err == nil
}

// step reports whether a few steps have reached the wanted key.
func (s *seeker) step() bool {
	if s.seeks > 0 {
		s.seeks--
		return false
	}
	s.limit, s.steps = append(append(s.limit[:0], s.key...), 0), maxSteps
	for s.it.NextWithLimit(s.limit) == pebble.IterValid {
		if bytes.Equal(s.it.Key(), s.key) {
			s.backOff /= 2
			return true
		}
	}
	s.r.check(s.it.Error()) // the seek would clear it
	s.seeks = s.backOff
	s.backOff = min(2*s.backOff+1, seeksUntilTry)
	return false
}

// Close implements rowstore.Reader.
func (s *seeker) Close() {
	if s.it != nil {
		s.r.check(s.it.Close())
	}
}
