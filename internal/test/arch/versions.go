package arch

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"strings"
)

var (
	namedVersion  = regexp.MustCompile(`\bprotocol\.V[0-9]+\b`)
	holdsProtocol = regexp.MustCompile(`[pP]rotocol(Of\(.*\)|\(\))?$`)
	versionNumber = regexp.MustCompile(`^[1-9][0-9]*$`)
)

// CheckVersions reports product code that compares a protocol version with a particular one.
// Such code must ask protocol.Has for a feature. Range checks with Oldest and Newest are allowed.
func CheckVersions(t *Tree) []string {
	var bad []string
	for _, f := range t.Files {
		if f.Test || strings.HasPrefix(f.Dir, "internal/test/") {
			continue
		}
		ast.Inspect(f.Syntax, func(n ast.Node) bool {
			if comparesVersion(n) {
				bad = append(bad, t.complain(n.Pos(), "compares protocol versions; list a feature in internal/cluster/protocol and ask protocol.Has"))
			}
			return true
		})
	}
	return bad
}

func comparesVersion(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		return n.Op.Precedence() == token.EQL.Precedence() && (isFixedVersion(n.X, n.Y) || isFixedVersion(n.Y, n.X))
	case *ast.SwitchStmt:
		return n.Tag != nil && holdsProtocol.MatchString(types.ExprString(n.Tag))
	}
	return false
}

// isFixedVersion reports whether one side of a comparison is a particular protocol version.
func isFixedVersion(side, other ast.Expr) bool {
	text := types.ExprString(side)
	return namedVersion.MatchString(text) || versionNumber.MatchString(text) && holdsProtocol.MatchString(types.ExprString(other))
}
