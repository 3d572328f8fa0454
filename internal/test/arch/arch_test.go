package arch

import (
	"maps"
	"os"
	"testing"
)

// orderFree is the number of //order-free marks in each pure package that has any.
var orderFree = map[string]int{"internal/pbft": 2, "internal/pbft/content": 1}

// largeTypes has the number of methods of each type with more than maxMethods. None may be added or raised.
var largeTypes = map[string]int{
	"client.Client":                        146,
	"client.Table":                         97,
	"client/internal/conn.Router":          83,
	"internal/cli.app":                     257,
	"internal/cluster/directory.Directory": 157,
	"internal/cluster/group.State":         151,
	"internal/cluster/planner.cluster":     96,
	"internal/host.Host":                   102,
	"internal/host/exec.Executor":          110,
	"internal/lab/apps.Run":                93,
	"internal/lab/mix.turn":                173,
	"internal/pbft.Replica":                241,
	"internal/server/dynamo/store.Store":   91,
	"internal/server/multihost.Node":       106,
	"internal/session.Client":              184,
	"internal/state/twophase.Ledger":       126,
	"kv.store":                             259,
	"sim/internal/cluster.world":           181,
}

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
		{"executor", CheckExecutor(tree)},
		{"methods", CheckMethods(tree, largeTypes)},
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
