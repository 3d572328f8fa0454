package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/packed"
)

// A source stops at the first key of a fetch that does not come after the one before.
func TestRowsOfAFailedFetchAreAskedForInKeyOrder(t *testing.T) {
	x := &transfer{}
	x.miss([]packed.Row{{Key: []byte("b")}, {Key: []byte("d")}})
	x.release(&ask{batch: &rowBatch{rows: []packed.Row{{Key: []byte("a")}, {Key: []byte("c")}}, fetches: 1}})
	order := ""
	for _, row := range x.missing {
		order += string(row.Key)
	}
	if order != "abcd" {
		t.Errorf("the rows are asked for in the order %q", order)
	}
}
