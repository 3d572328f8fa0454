package arch

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
)

// layers are the rows of ARCHITECTURE.md's package map, the lowest first. An
// import must point to a strictly lower row; rooms of one row are strangers.
var layers = [][]string{
	{"internal/base/asowner", "internal/base/flow", "internal/base/invariants", "internal/test/testport"},
	{"internal/base/wire", "internal/state/trail", "internal/state/eventrow", "internal/base/failpoint", "internal/base/async", "internal/base/input", "internal/base/quorum", "internal/base/fdlimit", "internal/base/spool", "internal/base/disksort", "internal/base/sdnotify", "internal/base/sockets", "internal/base/shell", "internal/base/release", "internal/lab/netns", "internal/lab/consumer", "internal/lab/locals3"},
	{"machine", "internal/lab/launch", "internal/base/admission", "internal/lab/proxy", "internal/base/codec", "internal/base/shard", "internal/state/shape", "internal/state/rowdigest", "internal/base/memory", "internal/base/monitorhttp"},
	{"internal/lab/inject", "internal/lab/bulletin", "internal/base/embedding", "internal/base/isolate", "internal/base/jobs", "internal/base/damage", "internal/base/importmark", "internal/base/auth", "internal/state/merkle", "internal/state/split", "internal/state/changes", "internal/state/loss", "internal/state/keyscan", "internal/state/rowstore"},
	{"internal/cluster/protocol", "internal/state/readindex", "internal/state/twophase"},
	{"internal/pbft", "kv", "internal/cluster/placement", "internal/state/storage", "internal/transport", "internal/base/edverify", "internal/state/packed", "internal/state/events"},
	{"internal/session"},
	{"internal/base/advice", "internal/base/catalog", "internal/base/shardwalk", "internal/cluster/directory", "internal/state/engine", "internal/state/readtxn", "internal/state/subscription", "internal/lab/wideops"},
	{"internal/base/outcome", "internal/base/txnparts", "internal/cluster/files", "internal/cluster/control", "internal/cluster/planner"},
	{"internal/cluster/group", "internal/state/attribution", "internal/tool/scalesim", "internal/cluster/route", "internal/state/proof"},
	{"internal/host", "client", "internal/tool/records", "internal/tool/txntext"},
	{"service", "internal/tool/hostcmd", "internal/tool/sizing", "internal/server/auditlog", "internal/lab/model", "internal/lab/tablecache"},
	{"internal/server/multihost", "internal/server/dynamo", "internal/tool/admin", "internal/server/fingerprint", "internal/server/machineid", "internal/tool/etcdmigrate"},
	{"internal/tool/revert", "node", "gateway", "sim", "examples/queue", "internal/tool/health", "internal/tool/dynamoitems", "internal/tool/moment"},
	{"internal/tool/doctor", "internal/lab/apps"},
	{"internal/tool/console", "internal/tool/load", "internal/server/frontend", "internal/tool/founding", "internal/lab/testbed"},
	{"internal/tool/demo", "internal/tool/governance", "internal/tool/campaign", "internal/lab/mix"},
	{"internal/tool/recovercmd", "internal/lab/live", "service/servicetest"},
	{"internal/cli"},
	{"service/servicecli"},
	{"cmd", "examples"},
}

// free rooms stand outside the rows, and serve tests.
var free = []string{"internal/test/allocs", "internal/test/arch", "internal/test/bubble", "internal/test/codectest", "internal/test/compat", "internal/test/deploycheck", "internal/test/exectest", "internal/test/localreads", "internal/test/modules", "internal/test/mutate", "internal/test/mutation", "internal/test/overlay", "internal/test/platform", "internal/test/readfault", "internal/test/reference", "internal/test/syncs", "internal/test/testcluster", "internal/test/testenv", "internal/test/thief", "internal/test/wholesystem"}

// ungrouped are the rooms directly below internal that have packages below them.
var ungrouped = []string{"host", "pbft"}

// Room names the room that a directory belongs to: its first element, or the
// first three under internal. The packages below service, which link a node, are rooms of their own.
func Room(dir string) string {
	parts := strings.Split(dir, "/")
	if parts[0] == "internal" && len(parts) > 1 && slices.Contains(ungrouped, parts[1]) {
		return path.Join(parts[:2]...)
	}
	if parts[0] == "internal" {
		return path.Join(parts[:min(len(parts), 3)]...)
	}
	if parts[0] == "service" && len(parts) > 1 && parts[1] != "internal" {
		return path.Join(parts[:2]...)
	}
	if dir == "examples/queue" { // package mix calls it
		return dir
	}
	return parts[0]
}

// layer is the row of a room, -1 if it has none.
func layer(room string) int {
	return slices.IndexFunc(layers, func(row []string) bool { return slices.Contains(row, room) })
}

// ownDir turns an import path of this module into its directory.
func ownDir(importPath string) (dir string, own bool) {
	if importPath == Module {
		return ".", true
	}
	return strings.CutPrefix(importPath, Module+"/")
}

// CheckRooms reports unknown rooms, imports that do not point strictly downward,
// and rooms that ARCHITECTURE.md does not mention.
func CheckRooms(t *Tree) []string {
	var bad, seen []string
	for _, f := range t.Files {
		room := Room(f.Dir)
		if slices.Contains(free, room) {
			continue
		}
		if layer(room) < 0 {
			bad = append(bad, fmt.Sprintf("%s:1: room %q is unknown; add it to the package map of ARCHITECTURE.md and to layers in internal/test/arch/rooms.go", f.Path, room))
			continue
		}
		seen = append(seen, room)
		if !f.Test {
			bad = append(bad, upwardImports(t, f, room)...)
		}
	}
	slices.Sort(seen)
	if text, ok := t.texts["ARCHITECTURE.md"]; ok {
		for _, room := range slices.Compact(seen) {
			if !mentions(text, room) {
				bad = append(bad, fmt.Sprintf("ARCHITECTURE.md:1: does not mention the room `%s`; add it to the package map", room))
			}
		}
	}
	return bad
}

func upwardImports(t *Tree, f *File, room string) []string {
	var bad []string
	for _, spec := range f.Syntax.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		dir, own := ownDir(importPath)
		if !own || Room(dir) == room {
			continue
		}
		other := Room(dir)
		switch {
		case layer(other) < 0:
			bad = append(bad, t.complain(spec.Pos(), "%s imports %s, which is in no row; only tests may", room, other))
		case layer(other) >= layer(room):
			bad = append(bad, t.complain(spec.Pos(), "%s (row %d) imports %s (row %d); imports point strictly downward", room, layer(room), other, layer(other)))
		}
	}
	return bad
}
