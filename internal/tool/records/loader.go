package records

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// PutTimeout is the default limit for one put of a Loader.
const PutTimeout = time.Minute

const (
	loadOps   = 1024    // puts under way at once
	loadBytes = 2 << 20 // and their bytes
)

// PutFunc is the Put method of a client or a table.
type PutFunc func(context.Context, kv.Put) (kv.PutReply, int64, error)

// Loader puts lines, many at once. Lines of one key are put one after the
// other, so that the last one counts.
type Loader struct {
	put     PutFunc
	timeout time.Duration

	mu      sync.Mutex
	changed sync.Cond
	count   int             // puts under way
	bytes   int             // and their bytes
	keys    map[string]bool // and their keys
	open    []*line         // by number, from the first that is not acknowledged; at most loadOps and those done after it
	done    int64           // puts acknowledged
	err     error           // the first failure
}

// line is one put under way.
type line struct {
	number int64
	op     kv.Put
	done   bool
}

// NewLoader returns a Loader that gives each put the time timeout.
func NewLoader(put PutFunc, timeout time.Duration) *Loader {
	l := &Loader{put: put, timeout: timeout, keys: map[string]bool{}}
	l.changed.L = &l.mu
	return l
}

// Wait returns, once no put is in flight, how many were acknowledged, the number of
// the first that was not (math.MaxInt64 if all were), and the first failure.
func (l *Loader) Wait() (done, unacknowledged int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.count > 0 {
		l.changed.Wait()
	}
	if len(l.open) > 0 {
		return l.done, l.open[0].number, l.err
	}
	return l.done, math.MaxInt64, l.err
}

// Begin starts a put as soon as there is room, and returns false after a failure. The
// numbers must ascend.
func (l *Loader) Begin(ctx context.Context, number int64, op kv.Put) bool {
	x := &line{number: number, op: op}
	size, key := len(x.op.Key)+len(x.op.Value), string(x.op.Key)
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.err == nil && (l.count >= loadOps || l.count > 0 && l.bytes+size > loadBytes || l.keys[key] || len(l.open) >= 16*loadOps) {
		l.changed.Wait()
	}
	if l.err != nil {
		return false
	}
	l.count++
	l.bytes += size
	l.keys[key] = true
	l.open = append(l.open, x)
	go func() {
		err := l.try(ctx, x.op)
		l.end(x, size, key, err)
	}()
	return true
}

// try puts until the outcome is known or the time is up. To put the same pair
// twice does no harm.
func (l *Loader) try(ctx context.Context, op kv.Put) error {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	for {
		_, _, err := l.put(ctx, op)
		if !advice.Unknown(err) || ctx.Err() != nil {
			return err
		}
	}
}

func (l *Loader) end(x *line, size int, key string, err error) {
	if err != nil {
		l.fail(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count--
	l.bytes -= size
	delete(l.keys, key)
	if err == nil {
		x.done, x.op = true, kv.Put{} // it may stay in open for long
		l.done++
		for len(l.open) > 0 && l.open[0].done {
			l.open = l.open[1:]
		}
	}
	l.changed.Broadcast()
}

// fail keeps the first failure: nothing more is begun. One that leaves an
// outcome open outweighs one that does not.
func (l *Loader) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err == nil || advice.Unknown(err) && !advice.Unknown(l.err) {
		l.err = err
	}
	l.changed.Broadcast()
}
