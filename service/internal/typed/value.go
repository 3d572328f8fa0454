package typed

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
)

const (
	// AllFields is the version at which a value has all of its fields.
	AllFields = math.MaxInt
	// MaxElements bounds each slice and map.
	MaxElements = 1 << 16
	// maxDepth bounds the nesting of a type, and so rules out recursive types.
	maxDepth = 16
)

var (
	errRange        = fmt.Errorf("a slice or map has over %d elements, or a time is outside the years 0 to 9999", MaxElements)
	errNotCanonical = errors.New("the encoding is not canonical, or has an unknown field")

	encoding = must(cbor.CoreDetEncOptions().UserBufferEncMode())
	decoding = must(cbor.DecOptions{
		MaxNestedLevels:   2 * maxDepth,
		MaxArrayElements:  MaxElements,
		MaxMapPairs:       MaxElements,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		UTF8:              cbor.UTF8DecodeInvalid, // every Go string that was stored must come back
		FieldNameMatching: cbor.FieldNameMatchingCaseSensitive,
		BinaryUnmarshaler: cbor.BinaryUnmarshalerNone,
	}.DecMode())
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Value encodes values of type T.
type Value[T any] struct {
	plain converter
	jobs  *sync.Pool // of *job[T]
	shape *shape
}

// job holds what reflection and the library would otherwise allocate for each value.
type job[T any] struct {
	conversion
	value   T
	encoded bytes.Buffer
}

// NewValue fails if T has no deterministic encoding.
func NewValue[T any]() (Value[T], error) {
	plain, err := converterOf(reflect.TypeFor[T](), 0)
	c := Value[T]{plain: plain, jobs: &sync.Pool{New: func() any { return new(job[T]) }}}
	if err == nil {
		c.shape = shapeOf(reflect.TypeFor[T]())
	}
	return c, err
}

func (c Value[T]) begin() *job[T] { return c.jobs.Get().(*job[T]) }

func (c Value[T]) end(j *job[T]) {
	var zero T
	j.value = zero
	j.encoded.Reset()
	c.jobs.Put(j)
}

func (c Value[T]) encode(j *job[T], version int) error {
	j.conversion = conversion{version: version}
	item, _ := c.plain(&j.conversion, reflect.ValueOf(&j.value).Elem())
	if j.outOfRange {
		return errRange
	}
	return encoding.MarshalToBuffer(item, &j.encoded)
}

// Encode leaves out the struct fields that are zero or belong to a later version.
func (c Value[T]) Encode(value T, version int) ([]byte, error) { return c.Append(nil, value, version) }

// Append appends what Encode returns.
func (c Value[T]) Append(to []byte, value T, version int) ([]byte, error) {
	j := c.begin()
	defer c.end(j)
	j.value = value
	if err := c.encode(j, version); err != nil {
		return nil, err
	}
	return append(to, j.encoded.Bytes()...), nil
}

// Decode ignores unknown fields, which a later release may have added.
func (c Value[T]) Decode(encoded []byte) (T, error) {
	j := c.begin()
	defer c.end(j)
	err := decoding.Unmarshal(encoded, &j.value)
	return j.value, err
}

// DecodeExact accepts only what Encode returns at a version. That set of inputs depends neither
// on the fields of later versions, nor on what the library tolerates.
func (c Value[T]) DecodeExact(encoded []byte, version int) (T, error) {
	j := c.begin()
	defer c.end(j)
	err := decoding.Unmarshal(encoded, &j.value)
	if err == nil && (c.encode(j, version) != nil || !bytes.Equal(j.encoded.Bytes(), encoded)) {
		err = errNotCanonical
	}
	return j.value, err
}

// conversion is the state of one Encode.
type conversion struct {
	version    int
	outOfRange bool
}

// converter turns a value into Go's built-in types, which the library then encodes. It also
// reports whether the value is zero or empty, apart from fields of later versions.
type converter func(run *conversion, v reflect.Value) (item any, zero bool)

func converterOf(t reflect.Type, depth int) (converter, error) {
	switch zero := reflect.Zero(t); {
	case depth > maxDepth:
		return nil, fmt.Errorf("%v is recursive, or nested more than %d deep", t, maxDepth)
	case reflect.PointerTo(t).Implements(reflect.TypeFor[cbor.Unmarshaler]()):
		return nil, fmt.Errorf("%v has its own CBOR encoding", t)
	case t == reflect.TypeFor[time.Time]():
		return convertTime, nil
	case zero.CanInt():
		return func(_ *conversion, v reflect.Value) (any, bool) { return v.Int(), v.Int() == 0 }, nil
	case zero.CanUint() && t.Kind() != reflect.Uintptr:
		return func(_ *conversion, v reflect.Value) (any, bool) { return v.Uint(), v.Uint() == 0 }, nil
	}
	switch t.Kind() {
	case reflect.Bool:
		return func(_ *conversion, v reflect.Value) (any, bool) { return v.Bool(), !v.Bool() }, nil
	case reflect.String:
		return func(_ *conversion, v reflect.Value) (any, bool) { return v.String(), v.Len() == 0 }, nil
	case reflect.Slice, reflect.Array:
		return listConverter(t, depth)
	case reflect.Map:
		return mapConverter(t, depth)
	case reflect.Pointer:
		return pointerConverter(t, depth)
	case reflect.Struct:
		return structConverter(t, depth)
	}
	return nil, fmt.Errorf("%v has no deterministic encoding", t)
}

func convertTime(run *conversion, v reflect.Value) (any, bool) {
	t := v.Interface().(time.Time).UTC()
	run.outOfRange = run.outOfRange || t.Year() < 0 || t.Year() > 9999
	return t.Format(time.RFC3339Nano), t.IsZero()
}

func convertBytes(_ *conversion, v reflect.Value) (any, bool) {
	if v.Kind() == reflect.Slice {
		if v.Len() == 0 {
			return []byte{}, true // nil would become null
		}
		return v.Bytes(), false
	}
	return appendByteArray(make([]byte, 0, v.Len()), v), v.IsZero()
}

func appendByteArray(to []byte, v reflect.Value) []byte {
	for i := range v.Len() {
		to = append(to, byte(v.Index(i).Uint()))
	}
	return to
}

func listConverter(t reflect.Type, depth int) (converter, error) {
	if t.Elem().Kind() == reflect.Uint8 {
		return convertBytes, nil
	}
	element, err := converterOf(t.Elem(), depth+1)
	return func(run *conversion, v reflect.Value) (any, bool) {
		run.outOfRange = run.outOfRange || v.Len() > MaxElements
		items, allZero := make([]any, v.Len()), true
		for i := range items {
			item, zero := element(run, v.Index(i))
			items[i], allZero = item, allZero && zero
		}
		return items, len(items) == 0 || allZero && v.Kind() == reflect.Array
	}, err
}

func mapConverter(t reflect.Type, depth int) (converter, error) {
	if zero := reflect.Zero(t.Key()); !zero.CanInt() && !zero.CanUint() && zero.Kind() != reflect.String {
		return nil, fmt.Errorf("the keys of %v are neither strings nor integers", t)
	}
	key, keyErr := converterOf(t.Key(), depth+1)
	element, err := converterOf(t.Elem(), depth+1)
	return func(run *conversion, v reflect.Value) (any, bool) {
		run.outOfRange = run.outOfRange || v.Len() > MaxElements
		items := make(map[any]any, v.Len())
		for k, e := range v.Seq2() {
			name, _ := key(run, k)
			items[name], _ = element(run, e)
		}
		return items, len(items) == 0
	}, errors.Join(keyErr, err)
}

func pointerConverter(t reflect.Type, depth int) (converter, error) {
	if t.Elem().Kind() == reflect.Pointer {
		return nil, fmt.Errorf("%v points to a pointer", t)
	}
	element, err := converterOf(t.Elem(), depth+1)
	return func(run *conversion, v reflect.Value) (any, bool) {
		if v.IsNil() {
			return nil, true
		}
		item, _ := element(run, v.Elem())
		return item, false
	}, err
}

type field struct {
	name    string
	since   int
	convert converter
}

// noFields is never written. All zero structs share it, since a request has one for each byte at worst.
var noFields = map[string]any{}

func structConverter(t reflect.Type, depth int) (converter, error) {
	fields, taken := make([]field, t.NumField()), map[string]bool{}
	for i := range fields {
		f, err := fieldOf(t.Field(i), depth)
		if err == nil && taken[f.name] {
			err = fmt.Errorf("another field is named %q", f.name)
		}
		if err != nil {
			return nil, fmt.Errorf("field %s of %v: %w", t.Field(i).Name, t, err)
		}
		fields[i], taken[f.name] = f, true
	}
	return func(run *conversion, v reflect.Value) (any, bool) {
		items := noFields
		for i, f := range fields {
			if f.since > run.version {
				continue
			}
			if item, zero := f.convert(run, v.Field(i)); !zero {
				if len(items) == 0 {
					items = map[string]any{}
				}
				items[f.name] = item
			}
		}
		return items, len(items) == 0
	}, nil
}

func fieldOf(declared reflect.StructField, depth int) (f field, err error) {
	f.name, _, _ = strings.Cut(declared.Tag.Get("json"), ",")
	switch {
	case !declared.IsExported() || f.name == "-":
		return f, errors.New("it would not be stored; export it under a name, or remove it")
	case declared.Anonymous:
		return f, errors.New("it is embedded; give it a name")
	case declared.Tag.Get("cbor") != "" || strings.Contains(declared.Tag.Get("json"), ",keyasint"):
		return f, errors.New("CBOR options are not supported; name it with a json tag")
	case f.name == "":
		f.name = declared.Name
	}
	if text, tagged := declared.Tag.Lookup("since"); tagged {
		if f.since, err = strconv.Atoi(text); err != nil || f.since < 1 {
			return f, fmt.Errorf("its tag since is %q, which is not a version", text)
		}
	}
	f.convert, err = converterOf(declared.Type, depth+1)
	return f, err
}
