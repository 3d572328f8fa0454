package heapwalk

import (
	"reflect"
	"slices"
	"strings"
)

const module = "github.com/tagma-db/tagma/"

// Walker measures values. It is not safe for concurrent use.
type Walker struct {
	outside []string
	shapes  map[reflect.Type]*shape
	seen    map[object]struct{} // in the walk under way
}

// object is what a pointer, slice or map refers to.
type object struct {
	address uintptr
	length  int
	shape   *shape
}

// shape is what the walker needs to know of a type.
type shape struct {
	size      int
	name      string // in a census, of a struct behind a pointer
	flat      bool   // it refers to nothing that is measured
	outside   bool
	fields    []part // of a struct: those that are not flat
	key, elem *shape
	visit     func(reflect.Value) bool
}

type part struct {
	index int
	shape *shape
	name  string // in a census
}

// New makes a walker that does not enter the given types, such as "internal/host.localState", or the
// types of the given packages and of those below them, such as "internal/state".
func New(outside ...string) *Walker {
	return &Walker{outside: outside, shapes: map[reflect.Type]*shape{}, seen: map[object]struct{}{}}
}

// On has visit called for each T, which must contain a reference, unless it lies directly in a
// map or an interface. If visit returns false, what the T refers to is left to it to account for.
func On[T any](w *Walker, visit func(*T) (descend bool)) {
	w.shapeOf(reflect.TypeFor[T]()).visit = func(v reflect.Value) bool { return visit((*T)(v.Addr().UnsafePointer())) }
}

// Size returns the bytes that root refers to, without the spare room of slices and maps.
func (w *Walker) Size(root any) int {
	clear(w.seen)
	return w.walk(reflect.ValueOf(root), w.shapeOf(reflect.TypeOf(root)))
}

func (w *Walker) shapeOf(t reflect.Type) *shape {
	if s := w.shapes[t]; s != nil {
		return s
	}
	s, pkg := &shape{size: int(t.Size())}, strings.TrimPrefix(t.PkgPath(), module)
	w.shapes[t] = s
	if slices.ContainsFunc(w.outside, func(name string) bool { return name == pkg+"."+t.Name() || strings.HasPrefix(pkg+"/", name+"/") }) {
		s.outside, s.flat = true, true
		return s
	}
	switch t.Kind() {
	case reflect.Struct:
		s.name = "*" + shortName(t)
		for i := range t.NumField() {
			if f := w.shapeOf(t.Field(i).Type); !f.flat {
				s.fields = append(s.fields, part{i, f, shortName(t) + "." + t.Field(i).Name})
			}
		}
		s.flat = len(s.fields) == 0
	case reflect.Pointer:
		s.elem = w.shapeOf(t.Elem())
		s.flat = s.elem.outside
	case reflect.Array:
		s.elem = w.shapeOf(t.Elem())
		s.flat = s.elem.flat
	case reflect.Slice:
		s.elem = w.shapeOf(t.Elem())
	case reflect.Map:
		s.key, s.elem = w.shapeOf(t.Key()), w.shapeOf(t.Elem())
	case reflect.Interface, reflect.String:
	default:
		s.flat = true
	}
	return s
}

// first reports whether v refers to something that the walk has not met yet.
func (w *Walker) first(v reflect.Value, length int, s *shape) bool {
	if v.IsNil() {
		return false
	}
	before := len(w.seen)
	w.seen[object{v.Pointer(), length, s}] = struct{}{}
	return len(w.seen) > before
}

// walk returns the bytes that v refers to.
func (w *Walker) walk(v reflect.Value, s *shape) (size int) {
	if s.flat || s.visit != nil && v.CanAddr() && !s.visit(v) {
		return 0
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for _, f := range s.fields {
			size += w.walk(v.Field(f.index), f.shape)
		}
	case kind == reflect.Pointer && w.first(v, 0, s):
		size = s.elem.size + w.walk(v.Elem(), s.elem)
	case kind == reflect.Interface && !v.IsNil():
		size = w.walk(v.Elem(), w.shapeOf(v.Elem().Type()))
	case kind == reflect.String:
		size = v.Len()
	case kind == reflect.Array:
		size = w.entries(v, s.elem)
	case kind == reflect.Slice && w.first(v, v.Len(), s):
		size = v.Len()*s.elem.size + w.entries(v, s.elem)
	case kind == reflect.Map && w.first(v, 0, s):
		size = v.Len() * (s.key.size + s.elem.size)
		for i := v.MapRange(); !s.key.flat && i.Next(); {
			size += w.walk(i.Key(), s.key)
		}
		for i := v.MapRange(); !s.elem.flat && i.Next(); {
			size += w.walk(i.Value(), s.elem)
		}
	}
	return size
}

func (w *Walker) entries(list reflect.Value, elem *shape) (size int) {
	for i := 0; !elem.flat && i < list.Len(); i++ {
		size += w.walk(list.Index(i), elem)
	}
	return size
}
