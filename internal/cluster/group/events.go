package group

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// ListEvents answers a control.ListEvents of a principal that Admits has accepted, and
// anything else with nil. It writes no row. The history names keyspaces, so a client that
// is confined to some is denied.
func (s *State) ListEvents(e *Env, principal auth.PublicKey, raw []byte) []byte {
	op, _ := s.decode(e, raw) // nil if it is malformed
	q, ok := op.(*control.ListEvents)
	if !ok || s.Group != 0 {
		return nil
	}
	page := directory.EventPage{Denied: true}
	if client := s.Policy.Client(principal); client == nil || !client.Confined() {
		page = directory.ReadEvents(e.Control, q.EventQuery)
	}
	return codec.Encode(&page)
}
