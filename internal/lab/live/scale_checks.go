package live

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	counterKeys   = 8
	counterPeriod = 2 * time.Second // of each of a counter's two callers
	resumeEvents  = 20_000          // after which a watch starts again from its cursor
)

// counters are keys of a table that callers increment by compare-and-swap.
type counters struct {
	table   *client.Table
	stop    context.CancelFunc
	running sync.WaitGroup

	acknowledged, unknown [counterKeys]atomic.Int64
	failures              [counterKeys][2]error // by counter and caller
}

func counterKey(n int) []byte { return fmt.Appendf(nil, "~counter/%d", n) }

func startCounters(ctx context.Context, t *client.Table) *counters {
	c := &counters{table: t}
	starting, stop := context.WithCancel(ctx)
	c.stop = stop
	for n := range counterKeys {
		for caller := range c.failures[n] {
			c.running.Go(func() {
				for p := (pace{period: counterPeriod}); c.failures[n][caller] == nil && p.wait(starting); {
					c.failures[n][caller] = c.increment(ctx, n)
				}
			})
		}
	}
	return c
}

// increment tries once. A transaction that ran twice would report a conflict after it had counted.
func (c *counters) increment(ctx context.Context, n int) error {
	pair, _, err := c.table.Get(ctx, counterKey(n))
	if err != nil {
		return err
	}
	reply, _, err := c.table.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(counterKey(n), pair.Mod)},
		Then: []kv.Op{kv.Put{Key: counterKey(n), Value: strconv.AppendInt(nil, counted(pair)+1, 10)}}})
	if client.Unknown(err) {
		c.unknown[n].Add(1)
		return nil
	} else if err == nil && reply.Succeeded {
		c.acknowledged[n].Add(1)
	}
	return err
}

// counted is a counter's value, and 0 before its first increment.
func counted(pair kv.KV) int64 {
	value, _ := strconv.ParseInt(string(pair.Value), 10, 64) // checkCounter compares it with the version
	return value
}

func checkCounter(pair kv.KV, acknowledged, unknown int64) error {
	if value := counted(pair); value != pair.Version || value < max(acknowledged, 1) || value > acknowledged+unknown {
		return fmt.Errorf("counter %s is %q at version %d, after %d acknowledged increments and %d of unknown outcome", pair.Key, pair.Value, pair.Version, acknowledged, unknown)
	}
	return nil
}

// finish stops the callers, checks the counters and deletes them.
func (c *counters) finish(ctx context.Context) (increments, unknown int64, _ error) {
	c.stop()
	c.running.Wait()
	for n := range counterKeys {
		reply, _, err := c.table.Delete(ctx, kv.DeleteRange{Interval: kv.Key(counterKey(n)), PrevKV: true})
		if err = errors.Join(err, c.failures[n][0], c.failures[n][1]); err != nil {
			return 0, 0, err
		} else if len(reply.Prev) != 1 {
			return 0, 0, fmt.Errorf("counter %s is missing", counterKey(n))
		}
		if err := checkCounter(reply.Prev[0], c.acknowledged[n].Load(), c.unknown[n].Load()); err != nil {
			return 0, 0, err
		}
		increments, unknown = increments+reply.Prev[0].Version, unknown+c.unknown[n].Load()
	}
	return increments, unknown, nil
}

// tableWatcher mirrors a table from its creation on.
type tableWatcher struct {
	mirror
	events atomic.Int64
	stop   context.CancelFunc
	ended  chan struct{}
	err    error // why it ended
}

func watchTable(ctx context.Context, t *client.Table) *tableWatcher {
	w := &tableWatcher{mirror: mirror{keys: model.Mirror{}}, ended: make(chan struct{})}
	ctx, w.stop = context.WithCancel(ctx)
	go func() {
		defer close(w.ended)
		for o := (client.TableWatchOptions{WatchOptions: client.WatchOptions{From: 1}}); w.err == nil; {
			o.Cursor, w.err = w.follow(ctx, t, o)
		}
	}()
	return w
}

// follow applies resumeEvents events or a few more, and returns the cursor after them.
func (w *tableWatcher) follow(ctx context.Context, t *client.Table, o client.TableWatchOptions) (cursor string, _ error) {
	until := w.events.Load() + resumeEvents
	for r, err := range t.Watch(ctx, allKeys, o) {
		if err == nil {
			err = w.keys.Apply(r.Revision)
		}
		if err != nil || w.events.Add(int64(len(r.Events))) >= until {
			return r.Cursor, err
		}
	}
	return "", errors.New("a watch ended without an error")
}

// finish waits for an event for each record and so many others, ends the watch, and
// requires that it has seen exactly one put of each record.
func (w *tableWatcher) finish(ctx context.Context, records []byte, others int64) error {
	want := int64(bytes.Count(records, []byte("\n"))) + others
	for seen, moved := int64(-1), time.Now(); seen < want && time.Since(moved) < patience; {
		if now := w.events.Load(); now != seen {
			seen, moved = now, time.Now()
		}
		select {
		case <-w.ended:
			return w.err
		case <-time.After(100 * time.Millisecond):
		}
	}
	w.stop()
	if <-w.ended; !errors.Is(w.err, context.Canceled) || ctx.Err() != nil {
		return w.err
	}
	if w.events.Load() != want {
		return fmt.Errorf("a watch has reported %d events of %d", w.events.Load(), want)
	}
	return w.holdsOnly(records)
}

// holdsOnly requires that the mirror has the first version of each record, and no other key.
func (m *mirror) holdsOnly(records []byte) error {
	values, err := decodeRecords(records)
	if err != nil {
		return err
	}
	for key, value := range values {
		if got := m.keys[key]; got.Version != 1 || got.Checksum != crc32.ChecksumIEEE([]byte(value)) {
			return fmt.Errorf("a watch has reported version %d of %q, or another value than its record's", got.Version, key)
		}
	}
	if len(m.keys) != len(values) {
		return fmt.Errorf("a watch's events add up to %d keys, not %d", len(m.keys), len(values))
	}
	return nil
}

// decodeRecords returns the values of a dump by their keys.
func decodeRecords(records []byte) (map[string]string, error) {
	values := map[string]string{}
	for line := range bytes.Lines(records) {
		var r struct {
			Key, Value     string
			Key64, Value64 []byte
		}
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, err
		}
		values[r.Key+string(r.Key64)] = r.Value + string(r.Value64)
	}
	return values, nil
}
