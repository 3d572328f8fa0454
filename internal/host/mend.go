package host

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/offline"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Mending builds a state from stores that together lack some of its items, where a Combiner gives up.
// It is for Tagma's recovery tools, and not meant for applications.
//
// Remains.Mend copies all that verifies into an empty store and makes it consistent, Continue executes
// the later slots, and Finish says what is lost. Signed roots say nothing about such a state, so
// only the certificates of those slots are checked.
type Mending struct {
	r       *Remains
	mending *offline.Mending

	Witnesses int  // see engine.Gathered
	Rebuilt   bool // see offline.Mending
}

// Root returns that of the state which the store claims to have saved. Slot must not be 0.
func (f *Fragments) Root() wire.Digest { return f.head.Root() }

// Mend fills the empty store of r, which must be in the right epoch, with the state that from names.
// Its items come from stores. mender may be nil. c is the newest certified copy of the directory.
func (r *Remains) Mend(from *Fragments, stores []Store, mender loss.Mender, c *directory.Copy) (*Mending, error) {
	record, err := exec.DecodeRecord(from.head.Record)
	if err != nil {
		return nil, err
	}
	s, save := r.state, r.Plane().saveSlot
	s.checkpoints.releaseAll()
	s.Replace(record)
	clear(r.signed.roots)
	sources := make([]rowstore.Store, len(stores))
	for i, store := range stores {
		sources[i] = store
	}
	gathered := engine.Gather(from.head, s.group, sources, func(key, value []byte) {
		s.Rows.Write(engine.Add, key, value)
		if _, size := s.Rows.Buffered(); size >= mendBytes {
			save()
		}
	})
	save()
	for _, store := range stores {
		err = cmp.Or(err, store.Err()) // a store that has failed only seems to lack items
	}
	if err = cmp.Or(err, s.Err()); err != nil {
		return nil, err
	}
	m, err := r.Plane().offline().Mend(gathered.Damage, mender, c)
	if err = cmp.Or(s.Err(), err); err != nil {
		return nil, err
	}
	return &Mending{r: r, mending: m, Witnesses: gathered.Witnesses, Rebuilt: m.Rebuilt}, nil
}

// mendBytes is how much a Mending buffers before it saves.
const mendBytes = 32 << 20

// Continue enters an epoch, and executes what the prepared certificates in its logs prove to have been ordered.
func (m *Mending) Continue(e directory.Epoch, logs []*pbft.Restore) error {
	r := m.r
	if r.exec.Enter(e); r.exec.Over() {
		return nil
	}
	pbft.Rest(logs, r.state.applied(), r.exec.Verifier, func(o *pbft.Ordered) bool {
		if !r.mayExecute() {
			return false
		}
		r.ahead.Batch(r.state.Rows, o.Requests)
		r.exec.Execute(o)
		r.exec.EndSlot()
		if _, size := r.state.Rows.Buffered(); size >= mendBytes {
			r.Plane().saveSlot()
		}
		return !r.exec.Over() && r.err() == nil && m.mending.Err() == nil
	})
	return cmp.Or(r.err(), m.mending.Err())
}

// Finish saves the state, and returns what it has lost.
func (m *Mending) Finish() ([]loss.Item, error) {
	items := m.mending.Finish()
	for i := range items {
		items[i].Group = m.r.state.group
	}
	return items, m.r.err()
}
