package exec

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

func (x *table) splitting() bool {
	_, pending := x.Control().Task()
	return pending
}

func TestLeavesCannotKeepASplitFromEnding(t *testing.T) {
	for name, slot := range map[string]func(x *table, leaf []byte){
		"dropped in every slot": func(x *table, leaf []byte) { x.try(leaf, kv.Drop{}) },
		"being restored": func(x *table, leaf []byte) {
			x.inSlot(3, func(t *tracked) {
				t.metered(leaf).DeleteKeyspace()
				t.setRestoreState(sha256.Sum256(leaf), control.RestoreState{Stage: control.Loading})
			})
			x.batch()
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTable(t, 5, 1<<20) // the old shard takes several slots to delete
			x.order(directory.SplitShard{Levels: 1})
			x.until("the switch", func() bool { return x.progress().stage == stageCleaning })
			for slots, leaf := 0, x.leaves(x.root)[0]; x.splitting(); slots++ {
				if slots == 20 {
					t.Fatal("the split does not end")
				}
				x.wall += 1000
				slot(x, leaf)
			}
		})
	}
}
