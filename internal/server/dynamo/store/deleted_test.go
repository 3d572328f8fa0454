package store

import (
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
)

func TestOnlyDeletionsOfTheSameNameEvictAStream(t *testing.T) {
	now := time.Now()
	deleted := func(name string, times int) []client.UnlinkedTable {
		return slices.Repeat([]client.UnlinkedTable{{Name: name, Until: now.Add(time.Hour)}}, times)
	}
	unlinked := slices.Concat(deleted("a", maxDeleted), deleted("b", maxDeleted+1), deleted("c", 1))
	if due := expired(unlinked, now); len(due) != 1 || due[0].Name != "b" {
		t.Errorf("the tables to purge are %+v", due)
	}
}
