package control_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestOrderedGenesisKeepsItsLimit(t *testing.T) {
	for size, decodes := range map[int]bool{1 << 20: true, 1<<20 + 1: false} {
		op := &control.Submit{Proposal: directory.Proposal{Command: &directory.Rebuild{Genesis: make([]byte, size)}}}
		if _, err := control.DecodeOp(0, control.EncodeOp(0, op)); (err == nil) != decodes {
			t.Errorf("a genesis of %d bytes: %v", size, err)
		}
	}
}
