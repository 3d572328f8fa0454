package api

import (
	"go/types"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// mayGrow are the structs that no program builds without keys, because they are long lists of options or results.
var mayGrow = []string{"host.Options", "node.Increment", "node.LostData", "transport.ServerOptions"}

// apidiff accepts a new field, although it breaks every literal without keys. The record of a release
// omits unexported fields, so this test skips a struct that has one now.
func TestUnkeyedLiteralsStillCompile(t *testing.T) {
	testenv.FullTier(t)
	released := readRecorded(t, compat.NewestRelease)
	var paths []string
	for _, p := range released {
		paths = append(paths, p.Path())
	}
	for i, current := range load(t, testcluster.Source(t), paths) {
		for _, name := range released[i].Scope().Names() {
			old, now := literalFields(released[i], name), literalFields(current, name)
			changed := old != nil && now != nil && !slices.Equal(old, now)
			if full := current.Name() + "." + name; public(current.Path()) && changed && !slices.Contains(mayGrow, full) {
				t.Errorf("a literal of %s had the fields %v, and now has %v", full, old, now)
			}
		}
	}
}

// literalFields returns the fields of an exported struct, or nil unless other packages can build it without keys.
func literalFields(p *types.Package, name string) (fields []string) {
	o, isType := p.Scope().Lookup(name).(*types.TypeName)
	if !isType || !o.Exported() {
		return nil
	}
	s, isStruct := o.Type().Underlying().(*types.Struct)
	if !isStruct {
		return nil
	}
	for f := range s.Fields() {
		if !f.Exported() {
			return nil
		}
		fields = append(fields, f.Name())
	}
	return fields
}
