package client

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

func TestInvalidTableEvidenceDoesNotDecode(t *testing.T) {
	shard := []byte("k")
	evidence := func(paged bool, keyspaces ...[]byte) *tableEvidence {
		r := proof.Receipt{Query: control.Query{Keyspace: shard, Receipt: true}, Paged: paged, Pages: []proof.Page{{Lineage: &proof.Lineage{}}}}
		return &tableEvidence{descriptor: r, keys: r, keyspaces: keyspaces}
	}
	codectest.Refuses(t, evidence(true, shard), evidence(false, shard), evidence(true), evidence(true, shard, shard), evidence(true, []byte("other")))
}
