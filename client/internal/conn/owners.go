package conn

import (
	"context"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// ownerSamples is how many names Owners hashes. It misses a group whose share of the hash
// space is much smaller than the inverse.
const ownerSamples = 4096

// Owner is a group that owns keyspaces.
type Owner struct {
	Group   uint64
	Members []auth.PublicKey // by seat
	Ranges  directory.Ranges
}

// Owners returns groups that own keyspaces, and whether it has found all. It stops when it has
// enough, unless as many again would probably complete the list. Clients get no list of the groups,
// so it looks up the route of a name that begins with prefix, and then of one that no group found so far owns.
func (r *Router) Owners(ctx context.Context, prefix string, enough int) (found []Owner, all bool) {
	return findOwners(ctx, prefix, enough, func(keyspace string) Owner { return r.lookUpOwner(ctx, keyspace) })
}

func findOwners(ctx context.Context, prefix string, enough int, lookUp func(keyspace string) Owner) (found []Owner, all bool) {
	for i, lookups := 0, 0; i < ownerSamples; i++ {
		name := prefix + strconv.Itoa(i)
		if OwnerOf(found, name) != nil {
			continue
		}
		if lookups == 2*enough || ctx.Err() != nil || len(found) >= enough && 2*ownedSpace(found) < directory.Space {
			return found, false
		}
		owner := lookUp(name)
		found = append(slices.DeleteFunc(found, func(o Owner) bool { return o.Group == owner.Group }), owner)
		lookups++
	}
	return found, true
}

func (r *Router) lookUpOwner(ctx context.Context, keyspace string) Owner {
	s := r.Bind(Binding{Keyspace: keyspace})
	select {
	case <-s.locate(ctx):
	case <-ctx.Done():
	}
	r.routing.Lock()
	defer r.routing.Unlock()
	g := s.path.Group()
	return Owner{g.Config.Group, g.Config.Members, g.Ranges()}
}

// OwnerOf returns the owner of a keyspace, or nil if it is not listed.
func OwnerOf(owners []Owner, keyspace string) *Owner {
	position := directory.Position([]byte(keyspace))
	for i := range owners {
		if owners[i].Ranges.Has(position) {
			return &owners[i]
		}
	}
	return nil
}

func ownedSpace(owners []Owner) (positions uint64) {
	for _, o := range owners {
		positions += o.Ranges.Size()
	}
	return positions
}
