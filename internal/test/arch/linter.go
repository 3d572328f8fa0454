package arch

import (
	"fmt"
	"go/ast"
	"go/build"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"
)

const lintFile = ".golangci.yml"

// lintConfig is the part of the linter's configuration that the checks share with it.
type lintConfig struct {
	Run struct {
		BuildTags []string `yaml:"build-tags"`
	}
	Linters struct {
		Settings struct {
			Depguard struct {
				Rules struct {
					Pure struct{ Files, Allow []string }
				}
			}
		}
		Exclusions struct {
			Rules []struct {
				Linters    []string
				Path, Text string
			}
		}
	}
}

func (c *lintConfig) read(root fs.FS) error {
	text, err := fs.ReadFile(root, lintFile)
	if err != nil {
		return err
	}
	return yaml.Unmarshal(text, c)
}

// pure reports whether a directory belongs to a deterministic package.
func (t *Tree) pure(dir string) bool {
	return slices.Contains(t.lint.Linters.Settings.Depguard.Rules.Pure.Files, "${config-path}/"+Room(dir)+"/**")
}

var (
	directive = regexp.MustCompile(`^/[/ ]*nolint\b|^//\s*revive:disable`)
	standard  = regexp.MustCompile(`^//nolint:((errcheck|govet|ineffassign|staticcheck|unused),?)+( //|\s*$)`)
)

// CheckUnlinted reports code that could break a house rule unseen by the linter: comments
// that turn the rule off, and files that the linter does not build on Linux. Such a file
// must be too small to break a size rule, and neither pure nor test code.
func CheckUnlinted(t *Tree) []string {
	var bad []string
	linux := build.Default
	linux.GOOS, linux.BuildTags, linux.JoinPath = "linux", t.lint.Run.BuildTags, path.Join
	linux.OpenFile = func(name string) (io.ReadCloser, error) { return t.FS.Open(name) }
	for _, f := range t.Files {
		built, _ := linux.MatchFile(f.Dir, path.Base(f.Path)) // a malformed constraint matches nothing
		testing := slices.ContainsFunc(f.Syntax.Imports, func(spec *ast.ImportSpec) bool { return spec.Path.Value == `"testing"` })
		if !built && (f.Lines > maxFuncLines || f.Test || testing || t.pure(f.Dir)) {
			bad = append(bad, fmt.Sprintf("%s:1: the linter does not build this file; add its tag to %s, or move its code to a file that is built", f.Path, lintFile))
		}
	}
	eachCommentLine(t, func(c *ast.Comment, line string) {
		if directive.MatchString(line) && !standard.MatchString(line) {
			bad = append(bad, t.complain(c.Pos(), "a comment may turn off only the standard linters, by name; other exceptions belong in %s", lintFile))
		}
	})
	return bad
}
