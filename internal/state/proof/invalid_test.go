package proof

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

func TestInvalidReceiptsDoNotDecode(t *testing.T) {
	query, pages := control.Query{Keyspace: []byte("k"), Receipt: true}, []Page{{Lineage: &Lineage{}}, {}}
	codectest.Refuses(t, &Receipt{Query: query, Pages: pages},
		&Receipt{Query: query}, &Receipt{Query: query, Pages: pages[1:]}, &Receipt{Query: control.Query{Keyspace: query.Keyspace}, Pages: pages})
}
