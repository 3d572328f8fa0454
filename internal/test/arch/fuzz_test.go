package arch

import "testing"

func TestFuzzTargetsLimitAllocation(t *testing.T) {
	tr := tree(t, "kv/kv_test.go", "package kv\n\nfunc FuzzA() {}\n\nfunc FuzzB() { allocs.Check() }\n")
	want(t, CheckFuzzTargets(tr), "kv/kv_test.go:3: FuzzA does not limit allocation")
}
