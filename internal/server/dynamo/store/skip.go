package store

import (
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/kv"
)

// decodeOrSkip is decode for a scan, a query or a task, which one foreign row must not keep from all others. It returns nil for
// a row that is no item of the table, and fails only for lack of memory. A request that names such a row still fails, because
// it must neither take the item for missing nor overwrite it.
func (s *Store) decodeOrSkip(t *Table, held *memory.Hold, pair kv.KV) (attr.Map, error) {
	if pair.Key == nil {
		return nil, nil
	}
	if err := held.Add(attr.DecodeCost(pair.Value)); err != nil {
		return nil, err
	}
	item, err := t.Schema.DecodeItem(pair.Key, pair.Value)
	if err != nil {
		s.logSkipped(t, pair.Key, err)
	}
	return item, nil
}

func (s *Store) logSkipped(t *Table, row []byte, cause error) {
	if s.skips.take() {
		s.Log.Warn("skipped a row of a DynamoDB table that is not an item; delete it with `tagma del`, and write to the table only through a gateway",
			"table", t.stored, "row", string(row), "error", cause)
	}
}

// skipsPerMinute bounds the warnings about rows that are no items, which every scan and sweep meets again.
const skipsPerMinute = 10

// skipLog counts those warnings.
type skipLog struct {
	mu    sync.Mutex
	began time.Time // of the present minute
	lines int
}

// take reports whether there may be another warning, and counts it.
func (l *skipLog) take() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.began) >= time.Minute {
		l.began, l.lines = time.Now(), 0
	}
	l.lines++
	return l.lines <= skipsPerMinute
}
