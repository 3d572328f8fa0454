package conn

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Adopt adds a verified directory and epoch of group 0 to the routes, unless they are of a
// cluster that the client has left.
func (r *Router) Adopt(s *directory.Snapshot, root *directory.Epoch) {
	r.routing.Lock()
	defer r.routing.Unlock()
	if root.Config.Cluster == r.table.Group(0).Config.Cluster {
		r.table.Adopt(s, root)
		r.publish()
	}
}

// Closings returns what ended the epochs of group 0 since the genesis.
func (r *Router) Closings() []*message.Closing {
	r.routing.Lock()
	defer r.routing.Unlock()
	return r.table.Group(0).Chain
}

// Policy returns the newest known client policy. The caller must not change it.
func (r *Router) Policy() *directory.Policy {
	r.routing.Lock()
	defer r.routing.Unlock()
	return r.table.Policy()
}

// Suspect records that a node has sent something false.
func (r *Router) Suspect(key auth.PublicKey) {
	r.routing.Lock()
	defer r.routing.Unlock()
	r.suspects[key] = true
}

// Suspects lists the IDs of the suspect nodes in the groups in use, ascending.
func (r *Router) Suspects() []int {
	r.routing.Lock()
	defer r.routing.Unlock()
	var ids []int
	for _, m := range r.groups {
		for seat, key := range m.Config.Members {
			if r.suspects[key] && m.IDs[seat] >= 0 {
				ids = append(ids, m.IDs[seat])
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
