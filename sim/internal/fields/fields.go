package fields

import (
	"reflect"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Chooser draws one of 0 … n−1.
type Chooser interface{ Choose(n int) int }

// Mutator changes values. The zero value is ready for use.
type Mutator struct {
	// Steps are distances, such as the size of a window, by which a number may move besides 1.
	Steps []uint64
	// MaxBytes is how much a byte string may grow.
	MaxBytes int
	// Digest may offer a digest other than those that were observed. It may be nil.
	Digest func(Chooser) (wire.Digest, bool)

	seen map[reflect.Type][]reflect.Value // oldest first, at most remembered of each type
}

const remembered = 64

// field is a value that can change on its own. The entries of a list share their name.
type field struct {
	name  string
	value reflect.Value
}

func isBytes(v reflect.Value) bool {
	return (v.Kind() == reflect.Slice || v.Kind() == reflect.Array) && v.Type().Elem().Kind() == reflect.Uint8
}

func isList(v reflect.Value) bool { return v.Kind() == reflect.Slice && !isBytes(v) }

// collect appends the exported fields within v.
func collect(all []field, name string, v reflect.Value) []field {
	kind := v.Kind()
	if v.CanSet() && (v.CanInt() || v.CanUint() || isBytes(v) || kind == reflect.Bool || kind == reflect.String || kind == reflect.Slice) {
		all = append(all, field{name, v})
	}
	switch kind {
	case reflect.Pointer, reflect.Interface:
		return collect(all, name, v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				all = collect(all, name+"."+f.Name, v.Field(i))
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; !isBytes(v) && i < v.Len(); i++ {
			all = collect(all, name+"[]", v.Index(i))
		}
	}
	return all
}

// Observe remembers the fields of what ptr points to, as replacements for others of their type.
func (m *Mutator) Observe(ptr any) {
	if m.seen == nil {
		m.seen = map[reflect.Type][]reflect.Value{}
	}
	for _, f := range collect(nil, "", reflect.ValueOf(ptr)) {
		if t := f.value.Type(); !isList(f.value) {
			list := append(m.seen[t], reflect.ValueOf(f.value.Interface()))
			m.seen[t] = list[max(len(list)-remembered, 0):]
		}
	}
}

// Mutate changes one exported field of what ptr points to, and returns its name, or "" if there
// is none. The new value may equal the old one. Byte slices are replaced and never written to.
func (m *Mutator) Mutate(c Chooser, ptr any) string {
	all := collect(nil, "", reflect.ValueOf(ptr))
	if len(all) == 0 {
		return ""
	}
	var names []string // The name is drawn first, so that a long list does not hide the other fields.
	for _, f := range all {
		if !slices.Contains(names, f.name) {
			names = append(names, f.name)
		}
	}
	name := Pick(c, names)
	m.change(c, Pick(c, slices.DeleteFunc(all, func(f field) bool { return f.name != name })).value)
	return name
}

// Pick draws an entry of a list that is not empty.
func Pick[T any](c Chooser, list []T) T { return list[c.Choose(len(list))] }

func (m *Mutator) change(c Chooser, v reflect.Value) {
	if v.Type() == reflect.TypeFor[wire.Digest]() && m.Digest != nil {
		if d, ok := m.Digest(c); ok {
			v.Set(reflect.ValueOf(d))
			return
		}
	}
	switch seen := m.seen[v.Type()]; {
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case isList(v):
		v.Set(changeList(c, v))
	case len(seen) > 0 && c.Choose(3) == 0:
		v.Set(Pick(c, seen))
	case v.CanUint():
		v.SetUint(m.number(c, v.Uint(), v.Type().Bits()))
	case v.CanInt():
		v.SetInt(int64(m.number(c, uint64(v.Int()), v.Type().Bits())))
	case v.Kind() == reflect.String:
		v.SetString(string(m.bytes(c, []byte(v.String()))))
	case v.Kind() == reflect.Slice:
		v.SetBytes(m.bytes(c, slices.Clone(v.Bytes())))
	default:
		changed := m.bytes(c, slices.Clone(v.Bytes()))
		v.SetZero()
		copy(v.Bytes(), changed)
	}
}

// number moves n by one, by a step or by a power of two, or to a bound of its type.
func (m *Mutator) number(c Chooser, n uint64, bits int) uint64 {
	step := uint64(1)
	switch how := c.Choose(6); {
	case how == 3 && len(m.Steps) > 0:
		step = Pick(c, m.Steps)
	case how == 4:
		step <<= c.Choose(bits)
	case how == 5:
		return Pick(c, []uint64{0, 1, 1 << (bits - 2), 1<<(bits-1) - 1, 1<<bits - 1})
	}
	return Pick(c, []uint64{n + step, n - step})
}

// bytes lengthens, empties, shortens or damages b.
func (m *Mutator) bytes(c Chooser, b []byte) []byte {
	switch how := c.Choose(4); {
	case how == 0 || len(b) == 0:
		return append(b, make([]byte, 1+c.Choose(m.MaxBytes+1))...)
	case how == 1:
		return nil
	case how == 2:
		return b[:c.Choose(len(b))]
	}
	b[c.Choose(len(b))] ^= 1 << c.Choose(8)
	return b
}

// changeList returns a copy of a list that has lost, repeated or reordered entries.
func changeList(c Chooser, v reflect.Value) reflect.Value {
	n := v.Len()
	if n == 0 {
		return v
	}
	out, at := reflect.AppendSlice(reflect.Zero(v.Type()), v), c.Choose(n)
	switch c.Choose(4) {
	case 0:
		return reflect.AppendSlice(out.Slice(0, at), v.Slice(at+1, n))
	case 1:
		return reflect.AppendSlice(out.Slice(0, at+1), v.Slice(at, n))
	case 2:
		return out.Slice(0, at)
	}
	reflect.Swapper(out.Interface())(at, c.Choose(n))
	return out
}
