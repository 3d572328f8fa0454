package arch

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const protocolDir = "internal/cluster/protocol"

// readsOldVersions are the directories, with all below them, and the files that may name what is older than any
// cluster that nodes serve.
var readsOldVersions = []string{
	// These execute, so they replay old logs and repeat the reads of old receipts.
	"kv", "service", "internal/host/exec", "internal/host/offline", "internal/state", "internal/server/fingerprint",
	protocolDir, "internal/cluster/control", "internal/cluster/directory", "internal/cluster/group",
	// These open what an older release has stored.
	"internal/cluster/files", "node/internal/datadir", "node/internal/recovery", "client/receipt.go",
	"internal/test",
	// These simulate clusters with an old genesis, and forge the operations of old versions.
	"sim/attacks.go", "sim/internal/cluster",
}

// ownVersion is the reason for a gate on the version of a group, and not of its cluster.
const ownVersion = "a group that is created under version 8 starts at the version of the genesis, which may be old"

// oldVersionExceptions are the other files that do so, each with its reason. The list may only shrink.
var oldVersionExceptions = map[string]string{
	"client/internal/conn/version.go":      "it recognises an old cluster in order to refuse it",
	"internal/host/host.go":                ownVersion,
	"internal/host/receive.go":             ownVersion,
	"internal/host/tentative.go":           ownVersion,
	"internal/server/multihost/policy.go":  ownVersion,
	"internal/server/multihost/speaker.go": ownVersion,
}

var versionName = regexp.MustCompile(`^(Oldest|V[0-9]+)$`)

// CheckOldVersions reports product code that names a feature which every served cluster has, or a version
// before protocol.OldestServed. It also reports the exceptions that no longer do so.
func CheckOldVersions(t *Tree, exceptions map[string]string) (bad []string) {
	old := oldNames(t)
	if len(old) == 0 {
		return []string{protocolDir + ":1: cannot evaluate OldestServed, versionShift and the features; adapt CheckOldVersions"}
	}
	stale := maps.Clone(exceptions)
	for _, f := range t.Files {
		mayName := func(p string) bool { return f.Path == p || strings.HasPrefix(f.Path, p+"/") }
		if f.Test || slices.ContainsFunc(readsOldVersions, mayName) {
			continue
		}
		for _, name := range protocolNames(f) {
			switch {
			case !old[name.Name]:
			case exceptions[f.Path] != "":
				delete(stale, f.Path)
			default:
				bad = append(bad, t.complain(name.Pos(), "protocol.%s only matters to clusters that nodes do not serve; delete the gate and its fallback", name.Name))
			}
		}
	}
	for _, p := range slices.Sorted(maps.Keys(stale)) {
		bad = append(bad, fmt.Sprintf("%s:1: names no old feature or version, or lacks a reason; remove it from oldVersionExceptions", p))
	}
	return bad
}

// oldNames evaluates the constants of package protocol, and returns the features up to OldestServed and the versions before it.
func oldNames(t *Tree) map[string]bool {
	var sources []*ast.File
	for _, f := range t.In(protocolDir) {
		if !f.Test {
			sources = append(sources, f.Syntax)
		}
	}
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}} // the constants need no imports
	pkg, _ := config.Check(protocolDir, t.Fset, sources, nil)
	values, isFeature := map[string]int64{}, map[string]bool{}
	for _, name := range pkg.Scope().Names() {
		if c, ok := pkg.Scope().Lookup(name).(*types.Const); ok && c.Val().Kind() == constant.Int {
			values[name], _ = constant.Int64Val(c.Val())
			isFeature[name] = c.Type().String() == protocolDir+".Feature"
		}
	}
	served, shift, old := values["OldestServed"], values["versionShift"], map[string]bool{}
	if served == 0 || shift == 0 {
		return nil
	}
	for name, value := range values {
		if isFeature[name] && value>>shift <= served || versionName.MatchString(name) && value < served {
			old[name] = true
		}
	}
	return old
}

// protocolNames returns what a file uses of package protocol, in order.
func protocolNames(f *File) (names []*ast.Ident) {
	at := slices.IndexFunc(f.Syntax.Imports, func(s *ast.ImportSpec) bool { return s.Path.Value == strconv.Quote(Module+"/"+protocolDir) })
	if at < 0 {
		return nil
	}
	local := "protocol"
	if alias := f.Syntax.Imports[at].Name; alias != nil {
		local = alias.Name
	}
	for node := range ast.Preorder(f.Syntax) {
		if s, ok := node.(*ast.SelectorExpr); ok && types.ExprString(s.X) == local {
			names = append(names, s.Sel)
		}
	}
	return names
}
