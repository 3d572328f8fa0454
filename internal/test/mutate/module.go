package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// module is the source under test. All its paths are relative to root, with slashes.
type module struct {
	root, path string
	packages   []*goPackage // in the order of their paths
	byDir      map[string]*goPackage
}

// goPackage is a package of the module.
type goPackage struct {
	dir              string
	files, testFiles []string
	tests            []string // names of tests, fuzz targets and examples, in source order
	linked           []string // the directories of the module's packages in its test program, sorted
}

// listing is an entry of `go list -json`.
type listing struct {
	ImportPath, ForTest, Export              string
	GoFiles, TestGoFiles, XTestGoFiles, Deps []string
	Module                                   struct{ Path string }
}

func output(dir, program string, args ...string) ([]byte, error) {
	var complaint bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, args[0], err, &complaint)
	}
	return out, nil
}

func goList(root, fields string, args ...string) (all []listing, err error) {
	out, err := output(root, "go", append([]string{"list", "-json=ImportPath," + fields}, args...)...)
	for decoder := json.NewDecoder(bytes.NewReader(out)); err == nil && decoder.More(); {
		all = append(all, listing{})
		err = decoder.Decode(&all[len(all)-1])
	}
	return all, err
}

var testFunction = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Example)\w*)\((?:\w+ \*testing\.[TF])?\)`)

func loadModule(root string) (*module, error) {
	listed, err := goList(root, "ForTest,GoFiles,TestGoFiles,XTestGoFiles,Deps,Module", "-test", "./...")
	if err != nil {
		return nil, err
	}
	if len(listed) == 0 {
		return nil, fmt.Errorf("%s has no packages; run this command in the module's root", root)
	}
	m := &module{root: root, path: listed[0].Module.Path, byDir: map[string]*goPackage{}}
	for _, l := range listed { // a test program follows its package
		dir, program := strings.CutSuffix(m.dirOf(l.ImportPath), ".test")
		switch {
		case l.ForTest != "":
		case program:
			m.byDir[dir].linked = m.ownDirs(append(l.Deps, m.path+"/"+dir))
		default:
			p := &goPackage{dir: dir, files: within(dir, l.GoFiles), testFiles: within(dir, slices.Concat(l.TestGoFiles, l.XTestGoFiles))}
			m.packages, m.byDir[dir] = append(m.packages, p), p
			if err := m.findTests(p); err != nil {
				return nil, err
			}
		}
	}
	return m, nil
}

func within(dir string, names []string) (paths []string) {
	for _, name := range names {
		paths = append(paths, path.Join(dir, name))
	}
	return paths
}

// dirOf also takes the name of a package that was compiled for a test, as in "m/p [m/q.test]".
func (m *module) dirOf(importPath string) string {
	importPath, _, _ = strings.Cut(importPath, " ")
	return strings.TrimPrefix(importPath, m.path+"/")
}

func (m *module) ownDirs(importPaths []string) (dirs []string) {
	for _, importPath := range importPaths {
		if dir := m.dirOf(importPath); m.byDir[dir] != nil && strings.HasPrefix(importPath, m.path+"/") {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

func (m *module) read(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(m.root, name))
	return string(text), err
}

func (m *module) findTests(p *goPackage) error {
	for _, name := range p.testFiles {
		text, err := m.read(name)
		if err != nil {
			return err
		}
		for _, match := range testFunction.FindAllStringSubmatch(text, -1) {
			p.tests = append(p.tests, match[1])
		}
	}
	return nil
}

// sourceFile is a parsed file, with the types of its package.
type sourceFile struct {
	name, text string
	syntax     *ast.File
	types      *types.Info
}

func (f *sourceFile) offset(at token.Pos) int { return int(at - f.syntax.FileStart) }

// between returns a part of the text, on one line.
func (f *sourceFile) between(start, end token.Pos) string {
	return strings.Join(strings.Fields(f.text[f.offset(start):f.offset(end)]), " ")
}

func (f *sourceFile) quote(n ast.Node) string { return f.between(n.Pos(), n.End()) }

// parse type-checks packages against the compiled form of their imports.
func (m *module) parse(dirs []string) (files []*sourceFile, err error) {
	args, archives, positions := []string{"-export", "-deps"}, map[string]string{}, token.NewFileSet()
	for _, dir := range dirs {
		if len(m.byDir[dir].files) > 0 {
			args = append(args, "./"+dir)
		}
	}
	if len(args) == 2 {
		return nil, nil
	}
	listed, err := goList(m.root, "Export", args...)
	if err != nil {
		return nil, err
	}
	for _, l := range listed {
		archives[l.ImportPath] = l.Export
	}
	lookup := func(importPath string) (io.ReadCloser, error) { return os.Open(archives[importPath]) }
	checker := types.Config{Importer: importer.ForCompiler(positions, "gc", lookup)}
	for _, dir := range dirs {
		var syntax []*ast.File
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
		for _, name := range m.byDir[dir].files {
			f := &sourceFile{name: name, types: info}
			if f.text, err = m.read(name); err != nil {
				return nil, err
			}
			if f.syntax, err = parser.ParseFile(positions, name, f.text, parser.SkipObjectResolution); err != nil {
				return nil, err
			}
			files, syntax = append(files, f), append(syntax, f.syntax)
		}
		if _, err := checker.Check(m.path+"/"+dir, positions, syntax, info); err != nil {
			return nil, err
		}
	}
	return files, nil
}
