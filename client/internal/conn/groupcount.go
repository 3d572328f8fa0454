package conn

import (
	"context"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// countSamples is how many names CountGroups hashes. It misses a group whose share of the hash
// space is much smaller than the inverse.
const countSamples = 4096

// CountGroups returns the number of groups that own keyspaces, from 1 to most. Clients get no
// list of the groups, so it looks up the route of a name that begins with prefix, and then of
// one that no group found so far owns.
func (r *Router) CountGroups(ctx context.Context, prefix string, most int) int {
	var found []*route.Group
	for i, lookups := 0, 0; i < countSamples && len(found) < most && lookups < 2*most && ctx.Err() == nil; i++ {
		name := prefix + strconv.Itoa(i)
		position := directory.Position([]byte(name))
		r.routing.Lock()
		known := slices.ContainsFunc(found, func(g *route.Group) bool { return g.Owns(position) })
		r.routing.Unlock()
		if known {
			continue
		}
		s := r.Bind(Binding{Keyspace: name})
		select {
		case <-s.locate(ctx):
		case <-ctx.Done():
		}
		r.routing.Lock()
		owner := s.path.Group()
		found = append(slices.DeleteFunc(found, func(g *route.Group) bool { return g.Config.Group == owner.Config.Group }), owner)
		r.routing.Unlock()
		lookups++
	}
	return max(len(found), 1)
}
