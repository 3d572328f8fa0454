package arch

import "testing"

func TestVersions(t *testing.T) {
	tr := tree(t, "kv/a.go", `package kv
var _ = s.protocol < 3
var _ = 2 == d.Protocol()
var _ = machine.ProtocolOf(rows) >= 4
var _ = version > min(other, protocol.V2)
func f() { switch call.Protocol {} }
var _ = protocol.Has(s.protocol, protocol.Splits) && pair.Version == 1
var _ = g.Protocol != 0 && g.Protocol <= protocol.Newest
`, "kv/a_test.go", "package kv\nvar _ = s.protocol < 3\n")
	want(t, CheckVersions(tr), "kv/a.go:2:", "kv/a.go:3:", "kv/a.go:4:", "kv/a.go:5:", "kv/a.go:6:")
}
