package packed

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Store presents one tree as a merkle.Store. It finds a node once its parent was loaded.
type Store struct {
	Loaded int   // bytes of the encodings returned
	Err    error // the first failure

	nodes rowstore.Nodes
	known map[wire.Digest]Ref
}

// NewStore returns the store of a tree.
func NewStore(nodes rowstore.Nodes, root Ref) *Store {
	return &Store{nodes: nodes, known: map[wire.Digest]Ref{root.Digest: root}}
}

// Load implements merkle.Store.
func (s *Store) Load(digest wire.Digest) (raw []byte, ok bool) {
	r, ok := s.known[digest]
	if !ok || s.Err != nil {
		return nil, false
	}
	if raw, s.Err = Encode(s.nodes, r, TopLevel, nil); s.Err == nil && r.Level > 0 {
		var u unpacked
		s.Err = u.read(s.nodes, r, nil)
		for _, e := range u.entries {
			s.known[e.Digest] = e.Ref
		}
	}
	s.Loaded += len(raw)
	return raw, s.Err == nil
}
