package arch

import "testing"

func TestExecutor(t *testing.T) {
	imports := func(dir string) string { return "package p\nimport _ \"" + Module + "/" + dir + "\"\n" }
	const edits = "package p\nvar e = x.Edit()\n"
	tr := tree(t,
		"internal/host/exec/a.go", imports("internal/host/between"),
		"internal/host/exec/a_test.go", imports("internal/host/reads"),
		"internal/host/between/a.go", imports("internal/host/local"),
		"internal/host/offline/a.go", edits,
		"internal/host/reads/a.go", edits,
		"internal/host/reads/a_test.go", edits,
		"node/a.go", edits,
	)
	want(t, CheckExecutor(tr), "depends on internal/host/local", "internal/host/reads/a.go:2: Edit changes a state")
}
