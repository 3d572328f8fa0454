package conn

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestOwnersAreListedWithFewLookups(t *testing.T) {
	for _, c := range []struct {
		groups uint64
		found  int
		all    bool
	}{{1, 1, true}, {16, 16, true}, {24, 24, true}, {32, 32, true}, {33, 16, false}, {1000, 16, false}} {
		var groups []Owner
		for id := range c.groups {
			groups = append(groups, Owner{Group: id, Ranges: directory.Ranges{{Lo: id * directory.Space / c.groups, Hi: (id + 1) * directory.Space / c.groups}}})
		}
		lookups := 0
		found, all := findOwners(t.Context(), "home", 16, func(keyspace string) Owner {
			lookups++
			return *OwnerOf(groups, keyspace)
		})
		if len(found) != c.found || lookups != c.found || all != c.all {
			t.Errorf("%+v: %d lookups found %d groups; all: %t", c, lookups, len(found), all)
		}
	}
}

// A lookup that fails returns a known group, which does not own the name.
func TestOwnersGiveUpOnFailedLookups(t *testing.T) {
	lookups := 0
	found, all := findOwners(t.Context(), "home", 16, func(string) Owner {
		lookups++
		return Owner{}
	})
	if len(found) != 1 || lookups != 32 || all {
		t.Errorf("%d lookups found %d groups; all: %t", lookups, len(found), all)
	}
}
