package records

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// Each value is in a run of its own. The merge joins the later two first, and must keep their conflict.
func TestConflictSurvivesTheMergeOfRuns(t *testing.T) {
	f := newDuplicateFinder()
	defer f.close()
	for i, value := range []string{"same", "same", "same", "other"} {
		if err := f.keys.Spill(1); err != nil {
			t.Fatal(err)
		}
		record := Record{Pair: Pair{Put: kv.Put{Key: []byte("k"), Value: []byte(value)}}, Number: int64(i + 1)}
		if conflict, err := f.add(record); conflict != nil || err != nil {
			t.Fatalf("record %d gives %+v, %v", record.Number, conflict, err)
		}
	}
	if conflict, err := f.finish(t.Context()); conflict == nil || conflict.First.Number != 1 || conflict.Other.Number != 4 {
		t.Errorf("got %+v, %v, want records 1 and 4", conflict, err)
	}
}
