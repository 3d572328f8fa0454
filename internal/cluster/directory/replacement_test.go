package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// A member with an earlier release writes no such row, so its directory would differ.
func TestReplacementIsRecordedFromProtocol7On(t *testing.T) {
	for version, want := range map[int]bool{protocol.V6: false, protocol.V7: true} {
		f := newFixture(t).foundWith(func(g *directory.Founding) { g.Policy = directory.FirstPolicy(version) })
		f.advanceTo(now)
		before := f.source.Version
		f.must(f.Run(&directory.ReplaceNode{ID: 5, With: identity(40)}))
		f.publish()
		if f.source.ReplacedAfter(5, before) != want || f.source.Replaced(key(5)) != want {
			t.Errorf("under protocol %d, the replacement is recorded: %t", version, !want)
		}
		if f.source.ReplacedAfter(5, f.source.Version) || f.source.Replaced(key(40)) {
			t.Errorf("under protocol %d, the successor counts as replaced", version)
		}
	}
}
