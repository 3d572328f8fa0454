package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tagma-db/tagma/internal/base/async"
)

// volumeLoad is one measured phase.
type volumeLoad struct {
	*volumeRun
	phase  volumePhase
	meter  *volumeMeter
	began  time.Time
	stored atomic.Int64 // keys

	stepping sync.Mutex // guards lastStep and the results
	lastStep reading
}

func (l *volumeLoad) timeIsUp() bool {
	return l.phase.duration > 0 && time.Since(l.began) >= l.phase.duration
}

// fill inserts keys in ascending order, which is fastest. It continues an unfinished fill.
func (l *volumeLoad) fill(ctx context.Context) error {
	if l.data.Keys == 0 {
		l.data.Sorted = l.targetKeys
	}
	if l.targetKeys > max(l.data.Keys, l.data.Sorted) {
		return fmt.Errorf("the store already has %d keys; add more with the insert phase, or choose another -dir", l.data.Keys)
	}
	return l.insertUpTo(ctx, l.targetKeys)
}

// insert adds random keys up to the target, or for the phase's duration.
func (l *volumeLoad) insert(ctx context.Context) error {
	if l.data.Keys < l.data.Sorted {
		return fmt.Errorf("the store's fill is unfinished; run -phases fill -keys %d first", l.data.Sorted)
	}
	if l.phase.duration == 0 {
		return l.insertUpTo(ctx, l.targetKeys)
	}
	if err := l.insertUpTo(ctx, math.MaxInt); err != nil || l.timeIsUp() {
		return err
	}
	l.note("inserts gave way to overwrites after, seconds", time.Since(l.began).Seconds())
	return l.overwrite(ctx)
}

// insertUpTo ends sooner if the time is up, or the store has reached its size on disk.
func (l *volumeLoad) insertUpTo(ctx context.Context, end int) error {
	data := l.data
	data.Interrupted = true // in case this process is killed
	if err := data.save(l.dataFile()); err != nil {
		return err
	}
	var next atomic.Int64
	next.Store(int64(data.Keys))
	size, unfinished := data.txnKeys(), slices.Repeat([]int{end}, bulkCallers)
	err := parallel(bulkCallers, func(caller int) error {
		for !l.timeIsUp() && l.meter.diskBytes() < l.maxDiskBytes {
			first := int(next.Add(int64(size))) - size
			if first >= end {
				break
			}
			pairs := make([]pair, min(size, end-first))
			for i := range pairs {
				pairs[i] = data.pair(first+i, 0)
			}
			if err := l.putAll(ctx, pairs); err != nil {
				unfinished[caller] = first
				return err
			}
			if stored := int(l.stored.Add(int64(len(pairs)))); l.phase.name == "insert" && stored%l.o.step < len(pairs) {
				l.endStep(ctx, stored)
			}
		}
		return nil
	})
	l.data.Keys = max(data.Keys, min(int(next.Load()), slices.Min(unfinished)))
	l.data.Interrupted = l.data.Interrupted || err != nil
	if err == nil && l.data.Keys < end && !l.timeIsUp() {
		l.note(fmt.Sprintf("keys at the limit of %.1f GB", l.maxDiskBytes/1e9), float64(l.data.Keys))
	}
	return err
}

// endStep adds a row and a point for the inserts since the last step.
func (l *volumeLoad) endStep(ctx context.Context, stored int) {
	l.stepping.Lock()
	defer l.stepping.Unlock()
	now, err := l.meter.read(ctx)
	if err != nil {
		log.Printf("%s: %v", l.name, err) // the next row covers this step too
	} else if step := now.since(l.lastStep); step.keys > 0 {
		l.results.spans = append(l.results.spans, namedSpan{l.name, "insert step", stored, step})
		l.results.point(l.name, float64(stored)/1e6, step.perKey(1e6*step.cpuSeconds))
		l.lastStep = now
	}
}

// call measures an operation on some keys.
func (l *volumeLoad) call(ctx context.Context, keys int, operation func(context.Context) error) error {
	err := l.meter.call(ctx, &l.meter.calls, operation)
	if err == nil {
		l.meter.keys.Add(int64(keys))
	}
	return err
}

func (l *volumeLoad) putAll(ctx context.Context, pairs []pair) error {
	return l.call(ctx, len(pairs), func(ctx context.Context) error { return l.bulk.putAll(ctx, pairs) })
}

// repeatDuring lets callers repeat an operation on existing keys until wait returns. Calls in flight then finish.
func (l *volumeLoad) repeatDuring(ctx context.Context, wait func(context.Context) error, callers int, operation func(ctx context.Context, caller int) error) error {
	if l.data.Keys == 0 {
		return errors.New("the store is empty; begin -phases with fill or insert")
	}
	group, ctx := errgroup.WithContext(ctx)
	var done atomic.Bool
	for caller := range callers {
		group.Go(func() error {
			for {
				if err := operation(ctx, caller); err != nil || done.Load() {
					return err
				}
			}
		})
	}
	err := wait(ctx)
	done.Store(true)
	return cmp.Or(group.Wait(), err)
}

// idle waits for the phase's duration, or else for one turn.
func (l *volumeLoad) idle(ctx context.Context) error {
	async.Sleep(ctx, cmp.Or(l.phase.duration, l.o.turn)-time.Since(l.began))
	return context.Cause(ctx)
}

// awaitSteadyDisk waits for the phase's duration, or else until the disk use has had no new peak for -sustain.
func (l *volumeLoad) awaitSteadyDisk(ctx context.Context) error {
	if l.phase.duration > 0 {
		return l.idle(ctx)
	}
	for peak, at := 0.0, time.Now(); time.Since(at) < l.o.sustain && async.Sleep(ctx, footprintInterval); {
		if now := l.meter.diskBytes(); now > peak {
			peak, at = now, time.Now()
		}
	}
	return context.Cause(ctx)
}

// compactRegularly compacts the history at every -compact until stop is called.
func (l *volumeLoad) compactRegularly(ctx context.Context) (stop func() error) {
	if l.history == nil {
		return func() error { return nil }
	}
	return repeat(ctx, l.o.compact, func() error {
		// A revision can be compacted only once.
		if err := errors.Join(l.store.put(ctx, 0, lightPair), l.history.compact(ctx)); err != nil && ctx.Err() == nil {
			l.meter.noteFailure(err)
		}
		return nil
	})
}

func (l *volumeLoad) overwrite(ctx context.Context) error {
	stop := l.compactRegularly(ctx)
	return errors.Join(l.repeatDuring(ctx, l.awaitSteadyDisk, bulkCallers, func(ctx context.Context, _ int) error {
		var pairs []pair
		for chosen := map[int]bool{}; len(pairs) < min(l.data.txnKeys(), l.data.Keys); {
			if i := rand.IntN(l.data.Keys); !chosen[i] { // a transaction may write a key only once
				chosen[i], pairs = true, append(pairs, l.data.pair(i, rand.Uint64()))
			}
		}
		return l.putAll(ctx, pairs)
	}), stop())
}

// put overwrites single keys.
func (l *volumeLoad) put(ctx context.Context) error {
	return l.repeatDuring(ctx, l.idle, l.o.callers, func(ctx context.Context, caller int) error {
		p := l.data.pair(rand.IntN(l.data.Keys), rand.Uint64())
		return l.call(ctx, 1, func(ctx context.Context) error { return l.store.put(ctx, caller, p) })
	})
}

func (l *volumeLoad) get(ctx context.Context) error {
	return l.repeatDuring(ctx, l.idle, l.o.callers, func(ctx context.Context, caller int) error {
		key, value := l.data.key(rand.IntN(l.data.Keys)), []byte(nil)
		if err := l.call(ctx, 1, func(ctx context.Context) (err error) {
			value, err = l.store.get(ctx, caller, key)
			return err
		}); err != nil {
			return err
		}
		return l.data.checkValue(key, value)
	})
}

// coldGet also reports the reads by kind of file. The kernel does not count those, but they are what has entered the emptied page cache.
func (l *volumeLoad) coldGet(ctx context.Context) error {
	sizes := l.meter.fileSizes() // what is written later enters the cache too
	if err := l.get(ctx); err != nil {
		return err
	}
	cached, err := cachedBytes(l.dir, sizes)
	if err != nil {
		log.Printf("%s: reads by kind of file are left out, because they need cachestat of Linux 6.5: %v", l.name, err)
		return nil
	}
	for _, f := range []figure{{"tables", cached[tableFile]}, {"trees", cached[treeFile]}} {
		if f.value > 0 {
			l.note("read from "+f.name+" for a cold get, bytes", f.value/float64(l.meter.keys.Load()))
		}
	}
	return nil
}

func (l *volumeLoad) deleteAll(ctx context.Context) error {
	return l.deleteAndCompact(ctx, []string{keyPrefix})
}

// deleteRanges deletes all keys in 256 ranges, as the manual advises for millions of keys.
func (l *volumeLoad) deleteRanges(ctx context.Context) error {
	prefixes := make([]string, 256)
	for i := range prefixes {
		prefixes[i] = fmt.Sprintf("%s%02x", keyPrefix, i)
	}
	return l.deleteAndCompact(ctx, prefixes)
}

// deleteAndCompact compacts at the revision of the last delete, and then sends nothing until enough space has returned.
// It gives up after the phase's duration, or else once the disk use has not changed for -sustain.
func (l *volumeLoad) deleteAndCompact(ctx context.Context, prefixes []string) error {
	before := l.meter.diskBytes()
	if err := l.timed(fmt.Sprintf("delete and compact %d keys", l.data.Keys), func() error {
		for _, prefix := range prefixes {
			if err := l.bulk.deletePrefix(ctx, prefix); err != nil {
				return err
			}
		}
		l.data = dataset{Nodes: l.data.Nodes, ValueBytes: l.data.ValueBytes, Shards: l.data.Shards}
		if l.stored.Store(0); l.history == nil {
			return nil
		}
		return l.history.compact(ctx)
	}); err != nil {
		return err
	}
	returned, changed := 0.0, time.Now()
	for async.Sleep(ctx, footprintInterval) {
		if now := 100 * (1 - l.meter.diskBytes()/before); now != returned {
			returned, changed = now, time.Now()
		}
		if returned >= minReturnedPercent || l.timeIsUp() || l.phase.duration == 0 && time.Since(changed) >= l.o.sustain {
			break
		}
	}
	l.note(fmt.Sprintf("share of %.0f MiB that returned, percent", before/mib), returned)
	if returned < minReturnedPercent {
		l.violate(l.phase.name, fmt.Sprintf("%.1f%% of the space returned, and %d%% must", returned, minReturnedPercent))
	}
	return context.Cause(ctx)
}
