package client

import (
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/state/proof"
)

// emptyRevision is the revision of a keyspace of the store that was never written.
const emptyRevision = 1

// floors holds what a client has seen of each keyspace. It outlives sessions and links, so
// that a verified read never goes back, however long the keyspace was idle.
type floors struct {
	mu     sync.Mutex
	byName map[string]*floor // one small entry for each keyspace that is in use, or was seen with data
}

type floor struct {
	proof.Freshness
	custom bool // its versions may be those of a custom machine, whose lowest is not known
}

// freshness is one keyspace's floor on the wall clock, safe for concurrent use.
type freshness struct {
	all      *floors
	keyspace string
}

// lock returns the floor with all.mu held.
func (f *freshness) lock() *floor {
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

func (f *freshness) mark() proof.Mark {
	x := f.lock()
	defer f.all.mu.Unlock()
	return x.Mark(time.Now().UnixMilli())
}

func (f *freshness) agreed(m proof.Mark, version uint64, exact bool) {
	x := f.lock()
	defer f.all.mu.Unlock()
	x.Agreed(m, version, exact)
}

func (f *freshness) accept(m proof.Mark, r proof.Read, o VerifyOptions) error {
	x := f.lock()
	defer f.all.mu.Unlock()
	maxAge := max(o.MaxAge.Milliseconds(), min(int64(o.MaxAge), 1))
	err := x.Check(m, r, time.Now().UnixMilli(), maxAge, o.AllowLag)
	if err == nil {
		x.Proven(r)
	}
	return err
}

// keep precedes a read of a custom machine.
func (f *freshness) keep() {
	f.lock().custom = true
	f.all.mu.Unlock()
}

// release forgets an idle keyspace if no state can be older than what was seen. Names that
// were only looked up, such as those of absent tables, thus cost no memory.
func (f *freshness) release() {
	x := f.lock()
	defer f.all.mu.Unlock()
	if x.Seen() == 0 || x.Seen() == emptyRevision && !x.custom {
		delete(f.all.byName, f.keyspace)
	}
}
