package api

import (
	"fmt"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// declarations turns compiled packages back into Go source, one declaration to a line. Besides the
// exported names, it declares each type of the module that they refer to, also in internal packages.
//
// go/types prints a type, but does not say which names it has printed. So a declaration is first
// printed with full references, such as «github.com/tagma-db/tagma/kv».Op. A second pass declares
// what each reference names, and shortens it to kv.Op.
type declarations struct {
	packages map[string]*types.Package // by path; all that a reference has named
	files    map[string]*sourceFile    // by path
	declared map[types.Object]bool
}

type sourceFile struct {
	imports map[string]string // from the local name to the path
	lines   []string
}

var (
	reference     = regexp.MustCompile(`«([^»]+)»\.(\w+)`)
	generatedName = regexp.MustCompile(`#rv\d+`) // the compiler gives such names to some results
)

// declare returns the source of packages. Each file follows a line with fileMarker and its import path.
func declare(packages []*types.Package) string {
	d := declarations{map[string]*types.Package{}, map[string]*sourceFile{}, map[types.Object]bool{}}
	for _, p := range packages {
		d.file(p)
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				d.add(o)
			}
		}
	}
	var text strings.Builder
	for _, path := range slices.Sorted(maps.Keys(d.files)) {
		f := d.files[path]
		fmt.Fprintf(&text, "%s%s\npackage %s\n", fileMarker, path, d.packages[path].Name())
		for _, name := range slices.Sorted(maps.Keys(f.imports)) {
			fmt.Fprintf(&text, "import %s %q\n", name, f.imports[name])
		}
		for _, line := range slices.Sorted(slices.Values(f.lines)) {
			fmt.Fprintln(&text, line)
		}
	}
	return text.String()
}

func (d declarations) file(p *types.Package) *sourceFile {
	if d.files[p.Path()] == nil {
		d.packages[p.Path()], d.files[p.Path()] = p, &sourceFile{imports: map[string]string{}}
	}
	return d.files[p.Path()]
}

func (d declarations) add(o types.Object) {
	if d.declared[o] {
		return
	}
	d.declared[o] = true
	f := d.file(o.Pkg())
	for _, line := range d.print(o) {
		line = reference.ReplaceAllStringFunc(line, func(text string) string {
			match := reference.FindStringSubmatch(text)
			p, name := d.packages[match[1]], match[2]
			if strings.HasPrefix(p.Path(), module) {
				d.add(p.Scope().Lookup(name))
			}
			if p == o.Pkg() {
				return name
			}
			return f.importName(p) + "." + name
		})
		f.lines = append(f.lines, line)
	}
}

func (f *sourceFile) importName(p *types.Package) string {
	name := p.Name()
	for f.imports[name] != "" && f.imports[name] != p.Path() {
		name += "_"
	}
	f.imports[name] = p.Path()
	return name
}

// print returns the declarations of an object and its methods, with full references.
func (d declarations) print(o types.Object) []string {
	switch o := o.(type) {
	case *types.Const:
		if basic, ok := o.Type().(*types.Basic); ok && basic.Info()&types.IsUntyped != 0 {
			return []string{fmt.Sprintf("const %s = %s", o.Name(), o.Val().ExactString())}
		}
		return []string{fmt.Sprintf("const %s %s = %s", o.Name(), d.printType(o.Type()), o.Val().ExactString())}
	case *types.Var:
		return []string{fmt.Sprintf("var %s %s", o.Name(), d.printType(o.Type()))}
	case *types.Func:
		if o.Signature().TypeParams().Len() > 0 { // a generic function must have a body
			return []string{"func " + d.printFunc(o) + " {}"}
		}
		return []string{"func " + d.printFunc(o)}
	}
	named, ok := o.Type().(*types.Named)
	if !ok {
		return []string{fmt.Sprintf("type %s = %s", o.Name(), d.printType(types.Unalias(o.Type())))}
	}
	lines := []string{fmt.Sprintf("type %s %s", d.printType(named), d.printType(withoutPrivateFields(named.Underlying())))}
	for m := range named.Methods() {
		if m.Exported() || sealsInterface(m) {
			lines = append(lines, fmt.Sprintf("func (%s) %s", d.printType(m.Signature().Recv().Type()), d.printFunc(m)))
		}
	}
	return lines
}

func (d declarations) printFunc(f *types.Func) string {
	return f.Name() + generatedName.ReplaceAllString(strings.TrimPrefix(d.printType(f.Type()), "func"), "_")
}

func (d declarations) printType(t types.Type) string {
	return types.TypeString(t, func(p *types.Package) string {
		d.packages[p.Path()] = p
		return "«" + p.Path() + "»"
	})
}

// withoutPrivateFields leaves out the fields of a struct that users cannot reach, which would bring
// in most of the module. The struct stays incomparable if it was.
func withoutPrivateFields(t types.Type) types.Type {
	s, ok := t.(*types.Struct)
	if !ok {
		return t
	}
	fields := slices.DeleteFunc(slices.Collect(s.Fields()), func(v *types.Var) bool { return !v.Exported() && !v.Embedded() })
	if types.Comparable(types.NewStruct(fields, nil)) && !types.Comparable(s) {
		fields = append(fields, types.NewField(0, nil, "_", types.NewSlice(types.Typ[types.Int]), false))
	}
	return types.NewStruct(fields, nil)
}

// sealsInterface reports whether an interface of its package requires an unexported method.
func sealsInterface(m *types.Func) bool {
	scope := m.Pkg().Scope()
	return slices.ContainsFunc(scope.Names(), func(name string) bool {
		t := scope.Lookup(name).Type()
		required, _, _ := types.LookupFieldOrMethod(t, false, m.Pkg(), m.Name())
		return types.IsInterface(t) && required != nil
	})
}
