package sim

import (
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// Between a key and its value in the digest of writes.
var isSet, isGone = []byte{1}, []byte{0}

// store is the rows of a node, under the checkers' eyes.
type store struct {
	storage.Store
	n *node
}

// Backend implements rowstore.Provider, so that real rows come with real tree files.
func (s store) Backend(_ rowstore.Store, minSegment int) rowstore.Backend {
	if p, ok := s.Store.(rowstore.Provider); ok {
		return p.Backend(s.Store, minSegment)
	}
	return nil
}

// Wrote implements engine.Observer.
func (s store) Wrote(op engine.Op, key, value []byte, existed bool) {
	if op == engine.Add && existed {
		s.n.w.violate(s.n, "D4", "a row that was said to be new exists")
	}
	s.n.w.slowStores().wrote(s.n, len(key)+len(value))
	if s.n.w.o.service != nil { // Check compares the writes of each call, and lets two releases order them differently
		return
	}
	s.n.digest.Write(key)
	if op == engine.Delete {
		s.n.digest.Write(isGone)
		return
	}
	s.n.digest.Write(isSet)
	s.n.digest.Write(value)
}

// Hashed implements engine.Observer. The runs that releases have saved draw a delay for a job here.
func (store) Hashed(run func(work, done func())) { run(func() {}, func() {}) }

// Reached implements engine.Observer.
func (s store) Reached(seq uint64, record []byte, how engine.Transition) {
	n := s.n
	if n.partial = how == engine.Invalidated; n.correct() && !n.partial {
		n.w.check.step(n, seq, record, n.digest.Sum(n.sum[:0]), how == engine.Installed)
	}
	n.markRepair(how)
	if how == engine.Installed {
		n.installed = message.Seq(seq)
	}
	if how == engine.Executed && n.host == nil { // the start repeats a slot
		n.w.mark("went back")
	}
	n.digest.Reset()
}
