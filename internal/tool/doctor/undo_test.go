package doctor

import (
	"strings"
	"testing"
)

func TestDirIsAFlagOfTheSuggestedUndo(t *testing.T) {
	for undo, want := range map[string]string{
		"keyspace move x 1":            "tagma keyspace move x 1 --dir d",
		"keyspace move -- -x 1":        "tagma keyspace move --dir d -- -x 1",
		"keyspace move 'a -- b' 1":     "tagma keyspace move 'a -- b' 1 --dir d",
		"keyspace move -- '-a -- b' 1": "tagma keyspace move --dir d -- '-a -- b' 1",
	} {
		e := examination{flags: " --dir d"}
		e.Status.Undo = []string{undo}
		if got, _, _ := strings.Cut(e.fixShortage(), "  #"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
