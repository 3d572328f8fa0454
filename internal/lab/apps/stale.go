package apps

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	staleAge    = 300 * time.Millisecond
	staleRounds = 8 // of one step, which lasts for a few times staleAge
)

// staleReads checks the guarantee of stale reads. A new client reads a key that another client keeps writing, and one
// that only it writes. The first must have a value of the last staleAge, and the second the latest.
func (r *Run) staleReads() Step {
	return func(ctx context.Context) error {
		c, err := r.Open(r.KeyDir)
		if err != nil {
			return err
		}
		defer c.Close()
		d := r.shopOrBank()
		s := staleReader{data: d, via: d.via(c)}
		s.mark()
		async.Sleep(ctx, staleAge)
		for range staleRounds {
			if err := s.round(ctx, r.Unique("v")); err != nil {
				return err
			}
			async.Sleep(ctx, rand.N(staleAge/2))
		}
		return nil
	}
}

// staleReader reads a dataset through the client of via.
type staleReader struct {
	data, via *Dataset
	marks     []mark // oldest first; one for each round, and one before
}

// mark places a moment of the ledgers in real time.
type mark struct {
	moment model.Moment
	at     time.Time // no earlier than the moment
}

func (s *staleReader) mark() { s.marks = append(s.marks, mark{model.Now(), time.Now()}) }

// horizon returns the latest known moment that is more than staleAge ago.
func (s *staleReader) horizon() (moment model.Moment) {
	for _, m := range s.marks {
		if time.Since(m.at) > staleAge {
			moment = m.moment
		}
	}
	return moment
}

func (s *staleReader) round(ctx context.Context, value string) error {
	theirs, own := LedgerPrefix+s.data.Name+"/stale-theirs", LedgerPrefix+s.data.Name+"/stale-own"
	if err := s.data.Write(ctx, theirs, value); err != nil {
		return err
	}
	s.mark()
	if err := s.check(ctx, theirs, s.horizon()); err != nil {
		return err
	}
	if rand.IntN(3) > 0 { // after a write of its own, a client reads all earlier ones of the group too
		return nil
	}
	err := s.via.With(ctx, func(st Store) error {
		end := s.data.Ledger.Write(own, value)
		_, _, err := st.Put(ctx, kv.Put{Key: []byte(own), Value: []byte(value)})
		end(model.OutcomeOf(err))
		return err
	})
	if err != nil {
		return err
	}
	since := model.Now()
	if s.data.Ledger.RolledBack(s.horizon()) { // a restore is another client's write
		since = s.horizon()
	}
	return s.check(ctx, own, since)
}

// check requires that a key is read with a value that it has had since a moment.
func (s *staleReader) check(ctx context.Context, key string, since model.Moment) error {
	var found kv.KV
	err := s.via.With(ctx, func(st Store) (err error) {
		if rand.IntN(2) == 0 {
			found, _, err = st.GetStale(ctx, []byte(key), staleAge)
			return err
		}
		page, _, err := st.RangeStale(ctx, kv.Range{Interval: kv.Prefix([]byte(key)), NoCount: true}, staleAge)
		if len(page.KVs) > 0 {
			found = page.KVs[0]
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("a stale read of %s: %w", key, err)
	}
	return s.data.Ledger.Check(key, string(found.Value), model.Since(since))
}
