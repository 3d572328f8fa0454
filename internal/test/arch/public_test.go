package arch

import "testing"

func TestOnlyPackagesForUsersArePublic(t *testing.T) {
	const importsInternal = "package a\nimport _ \"" + Module + "/internal/pbft\"\n"
	tr := tree(t, "client/a.go", importsInternal, "client/internal/conn/a.go", importsInternal,
		"client/pool/a.go", "package pool\n", "pbft/a.go", "package pbft\n",
		"examples/a_test.go", importsInternal, "examples/bank/a_test.go", importsInternal)
	want(t, CheckPublic(tr), "client/pool/a.go:1: users can import", "examples/bank/a_test.go:2:", "pbft/a.go:1: users can import")
}
