package conn

import (
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// EmptyRevision is the revision of a keyspace of the store that was never written.
const EmptyRevision = 1

// floors holds what a client has seen of each keyspace. It outlives sessions and links, so
// that a verified read never goes back, however long the keyspace was idle.
type floors struct {
	mu     sync.Mutex
	byName map[string]*floor // one small entry for each keyspace that is in use, or was seen with data
}

type floor struct {
	proof.Freshness
	// committed is when a transaction across keyspaces last wrote to it; zero once the floor includes that.
	committed time.Time
	custom    bool // its versions may be those of a custom machine, whose lowest is not known
}

// reset forgets all versions, because the cluster has gone back to an older state.
func (f *floors) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, x := range f.byName {
		x.Freshness = proof.Freshness{}
	}
}

// Freshness is one keyspace's floor on the wall clock, safe for concurrent use.
type Freshness struct {
	all      *floors
	keyspace string
}

// lock returns the floor with all.mu held.
func (f *Freshness) lock() *floor {
	f.all.mu.Lock()
	x := f.all.byName[f.keyspace]
	if x == nil {
		if x = new(floor); f.all.byName == nil {
			f.all.byName = map[string]*floor{}
		}
		f.all.byName[f.keyspace] = x
	}
	return x
}

// Mark precedes a read, whose result is then given to Agreed or Accept.
func (f *Freshness) Mark() proof.Mark {
	x := f.lock()
	defer f.all.mu.Unlock()
	return x.Mark(time.Now().UnixMilli())
}

// Agreed raises the floor to a version that the replicas have agreed on.
func (f *Freshness) Agreed(m proof.Mark, version uint64, exact bool) {
	x := f.lock()
	defer f.all.mu.Unlock()
	x.Agreed(m, version, exact)
}

// Saw raises the floor to the version of a stale read, which says nothing about the present one.
func (f *Freshness) Saw(version uint64) {
	x := f.lock()
	defer f.all.mu.Unlock()
	x.Saw(version)
}

// Accept raises the floor to a proven read, or returns why that read is too old.
func (f *Freshness) Accept(m proof.Mark, r proof.Read, maxAge time.Duration, allowLag bool) error {
	x := f.lock()
	defer f.all.mu.Unlock()
	maxMillis := max(maxAge.Milliseconds(), min(int64(maxAge), 1))
	err := x.Check(m, r, time.Now().UnixMilli(), maxMillis, allowLag)
	if err == nil {
		x.Proven(r)
	}
	return err
}

// settleTxn is the time after its commit by which a transaction is applied, while its groups have quorums [I22].
const settleTxn = twophase.Window * time.Millisecond

// Committed notes a transaction across keyspaces. Its client learns the outcome before the
// writes are applied, and so cannot raise the floor to their revision.
func (f *Freshness) Committed() {
	f.lock().committed = time.Now()
	f.all.mu.Unlock()
}

// Settle calls barrier if the floor may lack a committed transaction, unless allowLag excuses
// that. barrier must raise the floor with a read that waits for locks, and report whether it did.
func (f *Freshness) Settle(allowLag bool, barrier func() bool) {
	committed := f.lock().committed
	f.all.mu.Unlock()
	if committed.IsZero() {
		return
	}
	recent := time.Since(committed) < settleTxn // keys that barrier does not read may still be locked
	if recent && allowLag || !barrier() || recent {
		return
	}
	x := f.lock()
	defer f.all.mu.Unlock()
	if x.committed.Equal(committed) {
		x.committed = time.Time{}
	}
}

// Keep precedes a read of a custom machine.
func (f *Freshness) Keep() {
	f.lock().custom = true
	f.all.mu.Unlock()
}

// release forgets an idle keyspace if no state can be older than what was seen. Names that
// were only looked up, such as those of absent tables, thus cost no memory.
func (f *Freshness) release() {
	x := f.lock()
	defer f.all.mu.Unlock()
	if x.isEmpty() {
		delete(f.all.byName, f.keyspace)
	}
}

// isEmpty reports whether the keyspace was never seen with data.
func (f *Freshness) isEmpty() bool {
	x := f.lock()
	defer f.all.mu.Unlock()
	return x.isEmpty()
}

func (x *floor) isEmpty() bool {
	return x.committed.IsZero() && (x.Seen() == 0 || x.Seen() == EmptyRevision && !x.custom)
}
