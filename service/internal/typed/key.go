package typed

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
)

// Key encodes values of type K so that the bytes sort as the values do, and structs field by field.
// No encoding is a prefix of another.
type Key[K comparable] struct{}

// NewKey fails unless K is made of integers, strings, booleans and byte arrays.
func NewKey[K comparable]() (Key[K], error) { return Key[K]{}, checkKey(reflect.TypeFor[K]()) }

func checkKey(t reflect.Type) error {
	switch zero := reflect.Zero(t); {
	case zero.CanInt(), zero.CanUint() && t.Kind() != reflect.Uintptr, t.Kind() == reflect.Bool, t.Kind() == reflect.String:
		return nil
	case t.Kind() == reflect.Array && t.Elem().Kind() == reflect.Uint8:
		return nil
	case t.Kind() != reflect.Struct:
		return fmt.Errorf("%v cannot be a key; use integers, strings, booleans, byte arrays, or a struct of those", t)
	}
	for f := range t.Fields() {
		if !f.IsExported() || f.Tag.Get("since") != "" {
			return fmt.Errorf("field %s of the key %v must be exported, and cannot be added by a later version", f.Name, t)
		}
		if err := checkKey(f.Type); err != nil {
			return err
		}
	}
	return nil
}

const signBit = 1 << 63

// A string ends with 0x00 0x01, and each 0x00 within it becomes 0x00 0xff.
var stringEnd, nul, escapedNul = []byte{0, 1}, []byte{0}, []byte{0, 0xff}

// Append appends the encoding of key.
func (Key[K]) Append(to []byte, key K) []byte { return appendKey(to, reflect.ValueOf(&key).Elem()) }

func appendKey(to []byte, v reflect.Value) []byte {
	switch {
	case v.CanInt():
		return binary.BigEndian.AppendUint64(to, uint64(v.Int())^signBit)
	case v.CanUint():
		return binary.BigEndian.AppendUint64(to, v.Uint())
	case v.Kind() == reflect.Bool && v.Bool():
		return append(to, 1)
	case v.Kind() == reflect.Bool:
		return append(to, 0)
	case v.Kind() == reflect.String:
		return append(append(to, bytes.ReplaceAll([]byte(v.String()), nul, escapedNul)...), stringEnd...)
	case v.Kind() == reflect.Array:
		return appendByteArray(to, v)
	}
	for i := range v.NumField() {
		to = appendKey(to, v.Field(i))
	}
	return to
}

// Decode fails unless Append returns these bytes for some key.
func (c Key[K]) Decode(encoded []byte) (key K, err error) {
	readKey(encoded, reflect.ValueOf(&key).Elem())
	if !bytes.Equal(c.Append(nil, key), encoded) {
		err = fmt.Errorf("a stored key is not of type %T", key)
	}
	return key, err
}

// readKey returns the bytes after the key. It leaves what is missing zero.
func readKey(from []byte, v reflect.Value) (rest []byte) {
	switch {
	case v.CanInt() && len(from) >= 8:
		v.SetInt(int64(binary.BigEndian.Uint64(from) ^ signBit))
		return from[8:]
	case v.CanUint() && len(from) >= 8:
		v.SetUint(binary.BigEndian.Uint64(from))
		return from[8:]
	case v.Kind() == reflect.Bool && len(from) >= 1:
		v.SetBool(from[0] != 0)
		return from[1:]
	case v.Kind() == reflect.String:
		text, rest, _ := bytes.Cut(from, stringEnd)
		v.SetString(string(bytes.ReplaceAll(text, escapedNul, nul)))
		return rest
	case v.Kind() == reflect.Array:
		return from[copy(v.Bytes(), from):]
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			from = readKey(from, v.Field(i))
		}
	}
	return from
}
