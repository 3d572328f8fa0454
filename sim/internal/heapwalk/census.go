package heapwalk

import (
	"reflect"
	"strings"
)

// bytesPerEntry is how many bytes of a slice or string count as one entry.
const bytesPerEntry = 32

// Census counts what root refers to, and adds it to counts. The entries of maps and slices count for the
// field that holds them, such as "host.Host.queue". A struct behind a pointer counts for its type, such
// as "*host.Host", so a linked list shows too. Census ignores the visitors of On.
func (w *Walker) Census(root any, counts map[string]int) {
	c := census{w, counts, map[holding]bool{}}
	c.count(reflect.ValueOf(root), "root")
}

type census struct {
	*Walker
	counts  map[string]int
	counted map[holding]bool
}

// holding is an object under a name. One that two fields share counts for both, in any order of the walk.
type holding struct {
	object
	name string
}

func (c census) isNew(v reflect.Value, length int, s *shape, name string) bool {
	h := holding{object{v.Pointer(), length, s}, name}
	if v.IsNil() || c.counted[h] {
		return false
	}
	c.counted[h] = true
	return true
}

func (c census) count(v reflect.Value, name string) {
	s := c.shapeOf(v.Type())
	if s.flat {
		return
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for _, f := range s.fields {
			c.count(v.Field(f.index), f.name)
		}
	case kind == reflect.Pointer:
		c.countTarget(v, s, name)
	case kind == reflect.Interface && !v.IsNil():
		c.count(v.Elem(), name)
	case kind == reflect.String:
		c.counts[name] += v.Len() / bytesPerEntry
	case kind == reflect.Array:
		c.countElements(v, s, name)
	case kind == reflect.Slice && c.isNew(v, v.Len(), s, name):
		if s.elem.size == 1 {
			c.counts[name] += v.Len() / bytesPerEntry
			return
		}
		c.counts[name] += v.Len()
		c.countElements(v, s, name)
	case kind == reflect.Map && c.isNew(v, 0, s, name):
		c.counts[name] += v.Len()
		for i := v.MapRange(); i.Next(); {
			c.count(i.Key(), name)
			c.count(i.Value(), name)
		}
	}
}

func (c census) countTarget(pointer reflect.Value, s *shape, name string) {
	if s.elem.name != "" {
		name = s.elem.name
	}
	if c.isNew(pointer, 0, s, name) {
		c.counts[name]++
		c.count(pointer.Elem(), name)
	}
}

func (c census) countElements(list reflect.Value, s *shape, name string) {
	for i := 0; !s.elem.flat && i < list.Len(); i++ {
		c.count(list.Index(i), name)
	}
}

// shortName is the name of a type without the paths of its type arguments.
func shortName(t reflect.Type) string {
	if t.Name() == "" {
		return "struct"
	}
	name, _, _ := strings.Cut(t.String(), "[")
	return name
}
