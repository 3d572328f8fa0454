package api

import (
	"go/types"
	"strings"
)

// flattener copies a module's API into one package. apidiff follows aliases only within
// a package: it reports a type that moved behind an alias as changed, and never looks at
// its fields and methods. In the copy such a move is a renaming, which apidiff checks.
type flattener struct {
	flat   *types.Package
	copies map[*types.Named]*types.Named
	params map[*types.TypeParam]*types.TypeParam
}

// flatten names each exported object of packages as "Tagma/pbft.Config".
func flatten(packages []*types.Package) *types.Package {
	f := flattener{types.NewPackage(module, "tagma"), map[*types.Named]*types.Named{}, map[*types.TypeParam]*types.TypeParam{}}
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				f.flat.Scope().Insert(f.object(o))
			}
		}
	}
	return f.flat
}

// flatName begins with a capital letter only if users can name the object.
func flatName(o types.Object) string {
	name := strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
	if o.Exported() && public(o.Pkg().Path()) {
		return "Tagma" + name
	}
	return "tagma" + name
}

func (f flattener) object(o types.Object) types.Object {
	name, typ := flatName(o), f.copy(o.Type())
	switch o := o.(type) {
	case *types.Const:
		return types.NewConst(0, f.flat, name, typ, o.Val())
	case *types.Func:
		return types.NewFunc(0, f.flat, name, typ.(*types.Signature))
	case *types.TypeName:
		if o.IsAlias() {
			return types.NewAlias(types.NewTypeName(0, f.flat, name, nil), typ).Obj()
		}
		return typ.(*types.Named).Obj()
	}
	return types.NewVar(0, f.flat, name, typ)
}

func (f flattener) copy(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if t.TypeArgs().Len() > 0 {
			return f.instance(t)
		}
		return f.named(t)
	case *types.TypeParam:
		return f.param(t)
	case *types.Pointer:
		return types.NewPointer(f.copy(t.Elem()))
	case *types.Slice:
		return types.NewSlice(f.copy(t.Elem()))
	case *types.Array:
		return types.NewArray(f.copy(t.Elem()), t.Len())
	case *types.Map:
		return types.NewMap(f.copy(t.Key()), f.copy(t.Elem()))
	case *types.Chan:
		return types.NewChan(t.Dir(), f.copy(t.Elem()))
	case *types.Signature:
		return f.signature(nil, t)
	case *types.Struct:
		var fields []*types.Var
		for v := range t.Fields() {
			fields = append(fields, types.NewField(0, f.flat, v.Name(), f.copy(v.Type()), v.Embedded()))
		}
		return types.NewStruct(fields, nil)
	case *types.Interface:
		var methods []*types.Func
		for m := range t.Methods() {
			methods = append(methods, types.NewFunc(0, f.flat, m.Name(), f.signature(nil, m.Signature())))
		}
		return types.NewInterfaceType(methods, nil).Complete()
	default:
		return t
	}
}

func (f flattener) named(t *types.Named) *types.Named {
	if p := t.Obj().Pkg(); p == nil || !strings.HasPrefix(p.Path(), module) {
		return t
	}
	if c, ok := f.copies[t]; ok {
		return c
	}
	c := types.NewNamed(types.NewTypeName(0, f.flat, flatName(t.Obj()), nil), nil, nil)
	f.copies[t] = c
	c.SetTypeParams(f.paramList(t.TypeParams()))
	c.SetUnderlying(f.copy(t.Underlying()))
	for m := range t.Methods() {
		receiver := types.NewParam(0, f.flat, "", f.copy(m.Signature().Recv().Type()))
		c.AddMethod(types.NewFunc(0, f.flat, m.Name(), f.signature(receiver, m.Signature())))
	}
	return c
}

// instance copies a generic type with its arguments, which may be of this module even if the type is not.
func (f flattener) instance(t *types.Named) types.Type {
	var args []types.Type
	for arg := range t.TypeArgs().Types() {
		args = append(args, f.copy(arg))
	}
	c, _ := types.Instantiate(nil, f.named(t.Origin()), args, false) // only validation returns errors
	return c
}

func (f flattener) param(p *types.TypeParam) *types.TypeParam {
	if f.params[p] == nil {
		f.params[p] = types.NewTypeParam(types.NewTypeName(0, f.flat, p.Obj().Name(), nil), nil)
		f.params[p].SetConstraint(f.copy(p.Constraint()))
	}
	return f.params[p]
}

func (f flattener) paramList(list *types.TypeParamList) (copies []*types.TypeParam) {
	for p := range list.TypeParams() {
		copies = append(copies, f.param(p))
	}
	return copies
}

func (f flattener) signature(receiver *types.Var, s *types.Signature) *types.Signature {
	tuple := func(t *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range t.Variables() {
			vars = append(vars, types.NewParam(0, f.flat, "", f.copy(v.Type())))
		}
		return types.NewTuple(vars...)
	}
	return types.NewSignatureType(receiver, f.paramList(s.RecvTypeParams()), f.paramList(s.TypeParams()), tuple(s.Params()), tuple(s.Results()), s.Variadic())
}
