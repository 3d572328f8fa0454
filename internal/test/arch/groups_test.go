package arch

import "testing"

func TestGroups(t *testing.T) {
	imports := func(dir string) string { return "package p\nimport _ \"" + Module + "/" + dir + "\"\n" }
	files := []string{
		"internal/host/exec/a.go", imports("kv"),
		"kv/a.go", imports("internal/tool/netns"),
		"internal/tool/console/a.go", imports("node"),
		"node/a.go", imports("client"),
		"client/a.go", imports("internal/state/proof"),
		// The imports of tests put no group above or below.
		"client/a_test.go", imports("internal/test/testcluster"),
		"internal/test/testcluster/a.go", imports("client"),
		"internal/state/proof/a_test.go", imports("client"),
	}
	want(t, CheckGroups(tree(t, files...)),
		"internal/tool: internal/tool/console depends on client, but internal/host/exec depends on internal/tool/netns")
	reason := "`internal/tool` lies both above and below\n`host` or `client` because of this test.\n"
	want(t, CheckGroups(tree(t, append(files, "ARCHITECTURE.md", reason)...)))
}

func TestPackageMapNamesPackagesInTheRowOfTheirGroup(t *testing.T) {
	tr := tree(t,
		"ARCHITECTURE.md", "| `internal/state` | `engine` |\n| `internal/base` | `packed` |\n`internal/state/shape`\n",
		"internal/state/engine/a.go", "package engine\n",
		"internal/state/packed/a.go", "package packed\n",
		"internal/state/shape/a.go", "package shape\n",
	)
	want(t, CheckRooms(tr), "does not mention the room `internal/state/packed`")
}
