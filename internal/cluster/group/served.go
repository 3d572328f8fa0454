package group

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// ServedAt returns the ranges that a group served in an earlier state. get reads that
// state, in which the rows of Env.Control begin with prefix.
func ServedAt(get func(key []byte) ([]byte, bool), prefix []byte) directory.Ranges {
	var served spans
	if raw, ok := get(append(slices.Clip(prefix), rowSpans)); ok {
		codec.MustDecode(raw, &served)
	}
	return served.ranges()
}
