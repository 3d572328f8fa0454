package host

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

func gatherFrom(t *testing.T, head *engine.Head, stores ...rowstore.Store) (kept int, g engine.Gathered) {
	g = engine.Gather(head, 0, stores, func(key, value []byte) {
		if kept++; string(value) != "true" {
			t.Errorf("row %q has the value %q", key, value)
		}
	})
	return kept, g
}

func TestGatherTakesOnlyCertifiedRows(t *testing.T) {
	liar, _ := storeOfRows(t, "false")
	first, _ := storeOfRows(t, "true", 5, 300)
	second, _ := storeOfRows(t, "true", 6, 300)
	kept, g := gatherFrom(t, OpenFragments(first, 0).head, liar, first, second)
	if kept != 599 || len(g.Rows) != 1 || !bytes.Equal(g.Rows[0].Key, numberedRow(300)) || len(g.Spans)+g.Witnesses != 0 {
		t.Errorf("it keeps %d rows, and reports %+v", kept, g)
	}
}

func TestGatherNeedsAgreeingStoresBelowALostNode(t *testing.T) {
	treeless := func(doubts []byte, wrong ...int) Store {
		store, _ := storeOfRows(t, "true", wrong...)
		var nodes [][]byte
		store.Scan([]byte{9}, []byte{10}, func(key, _ []byte) bool {
			nodes = append(nodes, bytes.Clone(key))
			return true
		})
		for _, key := range nodes {
			store.Delete(key)
		}
		store.Set([]byte(rowstore.DamageKey), doubts)
		store.Commit(store.Applied())
		return store
	}
	intact, outdated, forged := treeless(nil), treeless([]byte{engine.SpaceRows}, 5), treeless(nil, 5)
	head := OpenFragments(intact, 0).head
	if kept, g := gatherFrom(t, head, outdated, intact, treeless(nil)); kept != 600 || !g.Empty() || g.Witnesses != 2 {
		t.Errorf("with two intact stores it keeps %d rows, and reports %+v", kept, g)
	}
	for _, stores := range [][]rowstore.Store{{outdated}, {forged, intact}} {
		if kept, g := gatherFrom(t, head, stores...); kept != 0 || !g.Lacks(numberedRow(0)) || !g.Lacks(numberedRow(599)) {
			t.Errorf("with %d stores it keeps %d rows, and reports %+v", len(stores), kept, g)
		}
	}
}

func TestMendRefusesAStateWithAnInvalidRecord(t *testing.T) {
	from := &Fragments{head: &engine.Head{Record: []byte("no record")}}
	if m, err := new(Remains).Mend(from, nil, nil, nil); m != nil || err == nil {
		t.Errorf("it returns %v and the error %v", m, err)
	}
}
