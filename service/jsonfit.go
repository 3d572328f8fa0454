package service

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// checkNothingDropped reads a JSON value that has been decoded into a type without an error. It refuses
// what that has silently left out: elements beyond the end of an array, and all but the last of a repeated field.
func checkNothingDropped(d *json.Decoder, t reflect.Type) error {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	composite := slices.Contains([]reflect.Kind{reflect.Array, reflect.Slice, reflect.Map, reflect.Struct}, t.Kind())
	if !composite || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return d.Decode(new(json.RawMessage))
	}
	open, err := d.Token()
	switch isList := t.Kind() == reflect.Array || t.Kind() == reflect.Slice; {
	case open == json.Delim('[') && isList:
		err = checkElements(d, t)
	case open == json.Delim('{') && !isList:
		err = checkMembers(d, t)
	case open == json.Delim('['): // member has taken a field that the decoder ignores
		err = checkElements(d, reflect.TypeFor[[]json.RawMessage]())
	case open == json.Delim('{'):
		err = checkMembers(d, reflect.TypeFor[map[string]json.RawMessage]())
	default: // null, or a string for bytes or text
		return err
	}
	if err == nil {
		_, err = d.Token()
	}
	return err
}

func checkElements(d *json.Decoder, t reflect.Type) error {
	for n := 0; d.More(); n++ {
		if t.Kind() == reflect.Array && n == t.Len() {
			return fmt.Errorf("a list has more than %d elements", n)
		}
		if err := checkNothingDropped(d, t.Elem()); err != nil {
			return err
		}
	}
	return nil
}

func checkMembers(d *json.Decoder, t reflect.Type) error {
	seen := map[string]bool{}
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return err
		}
		given, _ := token.(string) // Token returns nothing else here
		name, memberType := member(t, given)
		if seen[name] {
			return fmt.Errorf("%.80q is given more than once", name)
		}
		seen[name] = true
		if err := checkNothingDropped(d, memberType); err != nil {
			return err
		}
	}
	return nil
}

// member returns what a name stands for in a map or a struct. A field of exactly that name goes before one in another case.
func member(t reflect.Type, given string) (name string, _ reflect.Type) {
	if t.Kind() == reflect.Map {
		return given, t.Elem()
	}
	var matches []reflect.StructField // under their JSON names
	for _, field := range reflect.VisibleFields(t) {
		tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Name = cmp.Or(tag, field.Name); field.IsExported() && strings.EqualFold(field.Name, given) {
			matches = append(matches, field)
		}
	}
	if exact := slices.DeleteFunc(slices.Clone(matches), func(f reflect.StructField) bool { return f.Name != given }); len(exact) > 0 {
		matches = exact
	}
	if len(matches) != 1 { // only the decoder knows which one it has chosen
		return given, reflect.TypeFor[json.RawMessage]()
	}
	return matches[0].Name, matches[0].Type
}
