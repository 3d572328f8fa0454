package codectest

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Refuses requires that valid survives its encoding, and that the encodings of the others do not decode as its type.
func Refuses(t *testing.T, valid codec.Value, invalid ...codec.Value) {
	t.Helper()
	for _, v := range invalid {
		RefusesBytes(t, valid, codec.Encode(v))
	}
}

// RefusesTail is Refuses for the encoding of valid with a tail, such as an optional field that is present but zero.
func RefusesTail(t *testing.T, valid codec.Value, tail ...byte) {
	t.Helper()
	RefusesBytes(t, valid, append(codec.Encode(valid), tail...))
}

// RefusesBytes is Refuses for input that no value encodes to.
func RefusesBytes(t *testing.T, valid codec.Value, invalid []byte) {
	t.Helper()
	raw := codec.Encode(valid)
	if got, err := decodeAs(valid, raw); err != nil || !bytes.Equal(codec.Encode(got), raw) {
		t.Errorf("the valid %T %.80x does not survive its encoding: %v", valid, raw, err)
	}
	if _, err := decodeAs(valid, invalid); !errors.Is(err, wire.ErrMalformed) {
		t.Errorf("the invalid %T %.80x decodes with the error %v", valid, invalid, err)
	}
}

func decodeAs(like codec.Value, raw []byte) (codec.Value, error) {
	v := reflect.New(reflect.TypeOf(like).Elem()).Interface().(codec.Value)
	return v, codec.Decode(raw, v)
}
