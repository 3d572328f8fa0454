package arch

import (
	"fmt"
	"go/ast"
	"slices"
)

const (
	execDir    = "internal/host/exec"
	offlineDir = "internal/host/offline"
)

// aboveExec are the packages of the room internal/host on which no result of a running group may depend.
var aboveExec = []string{"internal/host/local", "internal/host/reads", offlineDir}

// CheckExecutor keeps the border around the code that decides replicated results. Package exec depends on none
// of aboveExec, and in its room only package offline asks it for an Editor or gives it a Supervisor.
func CheckExecutor(t *Tree) (bad []string) {
	for _, dir := range dependencies(t, execDir) {
		if slices.Contains(aboveExec, dir) {
			bad = append(bad, fmt.Sprintf("%s:1: depends on %s; put what that needs into exec.Report", execDir, dir))
		}
	}
	for _, f := range t.Files {
		if f.Test || Room(f.Dir) != Room(execDir) || f.Dir == execDir || f.Dir == offlineDir {
			continue
		}
		for node := range ast.Preorder(f.Syntax) {
			if s, ok := node.(*ast.SelectorExpr); ok && (s.Sel.Name == "Edit" || s.Sel.Name == "Supervise") {
				bad = append(bad, t.complain(s.Pos(), "%s changes a state outside the order; only %s may", s.Sel, offlineDir))
			}
		}
	}
	return bad
}
