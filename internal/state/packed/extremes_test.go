package packed

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/shape"
)

func TestNodeWithoutEntriesIsMalformed(t *testing.T) {
	for level := range uint8(2) {
		var w wire.Writer
		w.U8(level)
		w.U8(0)
		w.Bytes(nil)
		if new(node).parse(w.B, level) {
			t.Errorf("an empty node of level %d is accepted", level)
		}
	}
}

func TestKeyOfTheGreatestLengthIsStored(t *testing.T) {
	if root := newEditor().Build([]Row{{Key: make([]byte, shape.MaxKey), Value: wire.Digest{1}}}); root.Rows != 1 {
		t.Errorf("the tree has %d rows", root.Rows)
	}
}
