package multihost

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Members state only the digest of a long value. One of them must submit the value once they agree.
func TestGroupAdoptsALongPolicy(t *testing.T) {
	g, x := newNoticeGroup(t), &directory.PutClients{}
	for i := range byte(shortValue/len(auth.PublicKey{}) + 1) {
		x.Keys = append(x.Keys, directory.NamedKey{Key: sha256.Sum256([]byte{i})})
	}
	for _, r := range g.members {
		r.must(r.edit.Run(x))
		r.announce()
	}
	g.run(second)
	for _, r := range g.members {
		got := r.Replica(1).Host.Plane().State().Policy
		r.expect(got.Client(x.Keys[0].Key) != nil, "node %d has policy %d, and the directory %d", r.id, got.Number, r.dir.Policy.Number)
	}
}
