package arch

import (
	"maps"
	"os"
	"testing"
)

// orderFree is the number of //order-free marks in each pure package that has any.
var orderFree = map[string]int{"internal/pbft": 2, "internal/pbft/content": 1}

// TestTree holds the module to its house rules.
func TestTree(t *testing.T) {
	tree, err := Load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	impureMaps, marks := CheckMaps(tree)
	if !maps.Equal(marks, orderFree) {
		t.Errorf("the packages have %v order-free marks, want %v; a number may only shrink", marks, orderFree)
	}
	for _, check := range []struct {
		name string
		bad  []string
	}{
		{"parses", tree.Broken},
		{"rooms", CheckRooms(tree)},
		{"public", CheckPublic(tree)},
		{"groups", CheckGroups(tree)},
		{"file access", CheckFileAccess(tree)},
		{"commands", CheckCommands(tree)},
		{"pure", CheckPure(tree)},
		{"versions", CheckVersions(tree)},
		{"old versions", CheckOldVersions(tree, oldVersionExceptions)},
		{"maps", impureMaps},
		{"function literals", CheckFuncLiterals(tree)},
		{"long functions", CheckLongFunctions(tree)},
		{"unlinted", CheckUnlinted(tree)},
		{"main", CheckMain(tree)},
		{"package comments", CheckPackageComments(tree)},
		{"comments", CheckComments(tree)},
		{"fuzz targets", CheckFuzzTargets(tree)},
		{"citations", CheckCitations(tree)},
		{"links", CheckLinks(tree)},
		{"doc paths", CheckDocPaths(tree)},
		{"file maps", CheckFileMaps(tree)},
		{"shown", CheckShown(tree)},
		{"guarantees", CheckGuarantees(tree)},
	} {
		t.Run(check.name, func(t *testing.T) {
			for _, line := range check.bad {
				t.Error(line)
			}
		})
	}
}
