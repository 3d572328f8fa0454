package reference

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
)

const module = "github.com/tagma-db/tagma/"

// timeUnits is the part of package time that constants use. Checking the real package would take
// longer than all the rest.
const timeUnits = `package time
type Duration int64
const (
	Nanosecond Duration = 1
	Microsecond = 1000 * Nanosecond
	Millisecond = 1000 * Microsecond
	Second = 1000 * Millisecond
	Minute = 60 * Second
	Hour = 60 * Minute
)`

// source reads the declarations of the module's packages. It knows no other package but time, so
// type errors are normal, and a constant that depends on another module has no value.
type source struct {
	root     string
	fset     *token.FileSet
	packages map[string]*sourcePackage // by directory
}

type sourcePackage struct {
	types *types.Package
	files []*ast.File
}

func newSource(root string) *source {
	return &source{root: root, fset: token.NewFileSet(), packages: map[string]*sourcePackage{}}
}

// Import implements types.Importer.
func (s *source) Import(path string) (*types.Package, error) {
	dir, own := strings.CutPrefix(path, module)
	if !own && path != "time" {
		return nil, errors.New("outside the module")
	}
	p, err := s.load(dir)
	if err != nil {
		return nil, err
	}
	return p.types, nil
}

func (s *source) load(dir string) (*sourcePackage, error) {
	if p := s.packages[dir]; p != nil {
		return p, nil
	}
	files, err := s.parse(dir)
	if err != nil {
		return nil, err
	}
	config := types.Config{Importer: s, IgnoreFuncBodies: true, Error: func(error) {}}
	checked, _ := config.Check(dir, s.fset, files, nil) // see source
	s.packages[dir] = &sourcePackage{checked, files}
	return s.packages[dir], nil
}

// parse reads the files of a build for Linux, so that the pages are the same on every system.
func (s *source) parse(dir string) (files []*ast.File, _ error) {
	if dir == "time" {
		file, err := parser.ParseFile(s.fset, "time.go", timeUnits, 0)
		return []*ast.File{file}, err
	}
	linux := build.Context{GOOS: "linux", GOARCH: "amd64", Compiler: "gc", ReleaseTags: build.Default.ReleaseTags}
	listed, err := linux.ImportDir(filepath.Join(s.root, dir), 0)
	if err != nil {
		return nil, err
	}
	for _, name := range listed.GoFiles {
		file, err := parser.ParseFile(s.fset, filepath.Join(listed.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

// declaration is what a name in a template stands for.
type declaration struct {
	in     *sourcePackage
	object types.Object
	node   ast.Decl // declares it, and perhaps others
	key    string   // the name's third element
}

func (s *source) find(name string) (declaration, error) {
	dir, rest, _ := strings.Cut(name, ".")
	identifier, key, _ := strings.Cut(rest, ".")
	p, err := s.load(dir)
	if err != nil {
		return declaration{}, err
	}
	if object := p.types.Scope().Lookup(identifier); object != nil {
		for _, file := range p.files {
			for _, node := range file.Decls {
				if contains(node, object.Pos()) {
					return declaration{p, object, node, key}, nil
				}
			}
		}
	}
	return declaration{}, fmt.Errorf("%s does not exist", name)
}

func contains(node ast.Node, at token.Pos) bool { return node.Pos() <= at && at < node.End() }

// own returns the part of a grouped declaration that declares only the name.
func (d declaration) own() ast.Node {
	if group, ok := d.node.(*ast.GenDecl); ok {
		for _, spec := range group.Specs {
			if contains(spec, d.object.Pos()) {
				return spec
			}
		}
	}
	return d.node
}

func (s *source) constant(name string) (constant.Value, error) {
	d, err := s.find(name)
	if err != nil {
		return nil, err
	}
	var value constant.Value
	if c, ok := d.object.(*types.Const); ok && d.key == "" {
		value = c.Val()
	}
	for node := range ast.Preorder(d.own()) {
		if pair, ok := node.(*ast.KeyValueExpr); ok && types.ExprString(pair.Key) == d.key {
			value = s.evaluate(d, pair.Value)
		}
	}
	if value == nil || value.Kind() == constant.Unknown {
		return nil, fmt.Errorf("%s is no constant of this module", name)
	}
	return value, nil
}

// evaluate returns the value of an expression within a declaration, or nil if it is not constant.
func (s *source) evaluate(d declaration, x ast.Expr) constant.Value {
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	if types.CheckExpr(s.fset, d.in.types, x.Pos(), x, info) != nil {
		return nil
	}
	return info.Types[x].Value
}
