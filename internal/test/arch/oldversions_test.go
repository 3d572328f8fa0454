package arch

import "testing"

// protocolServing is a package protocol that already has version 9.
func protocolServing(oldest string) string {
	return `package protocol
import "errors"
var ErrOtherVersion = errors.New("")
type Feature uint16
const (Oldest = 1; V7 = 7; V8 = 8; V9 = 9; Newest = V9; OldestServed = ` + oldest + `)
const versionShift = 8
const (Rollbacks Feature = V7<<versionShift + iota)
const (Logouts Feature = V8<<versionShift + iota; Timestamps)
const (Grants Feature = V9<<versionShift + iota)
`
}

const importsProtocol = `package p; import "` + Module + "/" + protocolDir + `"` + "\n"

func TestOldVersions(t *testing.T) {
	const gate = importsProtocol + "var _ = protocol.Has(v, protocol.Rollbacks)\n"
	serving := func(oldest string) *Tree {
		return tree(t, protocolDir+"/feature.go", protocolServing(oldest),
			"client/a.go", importsProtocol+`var _ = protocol.Has(v, protocol.Timestamps)
var _ = protocol.Rollbacks.Since()
var _ = protocol.V7
var _ = protocol.Oldest
var _ = protocol.V8
var _ = protocol.Has(v, protocol.Grants)
var _ = protocol.OldestServed + protocol.Newest + protocol.V9 + other.Timestamps
`,
			"client/a_test.go", gate, "client/receipt.go", gate, "kv/a.go", gate, "kvtool/a.go", gate, "node/excepted.go", gate,
			"node/renamed.go", `package p; import old "`+Module+"/"+protocolDir+`"; var _ = old.Logouts`)
	}
	excepted := map[string]string{"node/excepted.go": "a reason"}
	want(t, CheckOldVersions(serving("V8"), excepted),
		"client/a.go:2:", "client/a.go:3:", "client/a.go:4:", "client/a.go:5:", "kvtool/a.go:2:", "node/renamed.go:1:")
	want(t, CheckOldVersions(serving("V9"), excepted),
		"client/a.go:2:", "client/a.go:3:", "client/a.go:4:", "client/a.go:5:", "client/a.go:6:", "client/a.go:7:", "kvtool/a.go:2:", "node/renamed.go:1:")
	want(t, CheckOldVersions(serving("unknown"), excepted), "cannot evaluate")
}

func TestStaleExceptionsForOldVersions(t *testing.T) {
	tr := tree(t, protocolDir+"/feature.go", protocolServing("V8"),
		"node/clean.go", importsProtocol+"var _ = protocol.Grants\n", "kv/allowed.go", importsProtocol+"var _ = protocol.Logouts\n")
	want(t, CheckOldVersions(tr, map[string]string{"node/clean.go": "a reason", "node/gone.go": "a reason", "kv/allowed.go": "a reason"}),
		"kv/allowed.go:1: names no", "node/clean.go:1: names no", "node/gone.go:1: names no")
}
