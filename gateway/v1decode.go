package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

// decodeTxn reads the body of /v1/txn. Unlike json.Unmarshal it refuses a repeated field, of
// which the last would win: a second "if" would drop the conditions of the first.
func decodeTxn(body io.Reader) (in v1Txn, _ error) {
	d := json.NewDecoder(input.JSON(body))
	lists := []*v1Ops{&in.If, &in.Then, &in.Else}
	err := decodeFields(d, []string{"if", "then", "else", "tokens"}, func(field int) error {
		if field < len(lists) {
			return lists[field].decode(d, "if, then and else are lists", kv.TxnOpsCeiling)
		}
		return d.Decode(&in.Tokens)
	})
	if err != nil {
		return in, unreadable("transaction", err)
	}
	return in, decodeEnd(d, "unexpected data after the transaction; send one JSON object per request")
}

// unreadable explains an error in a body.
func unreadable(what string, err error) error {
	if errors.Is(err, input.ErrNotUTF8) || errors.Is(err, input.ErrHalfCharacter) {
		return bad("the %s cannot be read: %.200v; send binary data in base64, as key64 or value64", what, err)
	}
	return bad("the %s cannot be read: %.200v", what, err)
}

// decodeEnd refuses anything but white space after the body's object.
func decodeEnd(d *json.Decoder, otherwise string) error {
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return bad("%s", otherwise)
	}
	return nil
}

// v1OpNames has the JSON names of the fields of v1Op, in their order.
var v1OpNames = func() (names []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[v1Op]()) {
		names = append(names, field.Tag.Get("json"))
	}
	return names
}()

func (l *v1Ops) decode(d *json.Decoder, otherwise string, most int) error {
	return decodeEach(d, '[', otherwise, func() error {
		if len(*l) == most {
			return kv.CodeTooManyOps
		}
		o := new(v1Op)
		if err := decodeFields(d, v1OpNames, func(field int) error {
			if err := d.Decode(reflect.ValueOf(o).Elem().Field(field).Addr().Interface()); err != nil {
				return fmt.Errorf("%s: %.200w", v1OpNames[field], err)
			}
			return nil
		}); err != nil {
			return err
		}
		*l = append(*l, o)
		return o.check()
	})
}

// UnmarshalJSON implements json.Unmarshaler. It bounds the text before it builds a map.
func (t *v1Tokens) UnmarshalJSON(text []byte) error {
	if len(text) > maxHeader {
		return errors.New("tokens is longer than 64 KiB")
	}
	if err := input.CheckJSON(text); err != nil {
		return err
	}
	*t = v1Tokens{}
	d := json.NewDecoder(bytes.NewReader(text))
	return decodeObject(d, func(keyspace string) error {
		token, repeated := (*t)[keyspace]
		if repeated {
			return fmt.Errorf("the token of %.80q is given more than once", keyspace)
		}
		err := d.Decode(&token)
		(*t)[keyspace] = token
		return err
	})
}

// decodeFields reads an object that has each of up to 64 names at most once, in any case.
// value reads the field with an index of names.
func decodeFields(d *json.Decoder, names []string, value func(field int) error) error {
	var seen uint64
	return decodeObject(d, func(name string) error {
		field := slices.IndexFunc(names, func(known string) bool { return strings.EqualFold(known, name) })
		if field < 0 {
			return fmt.Errorf("json: unknown field %.80q", name)
		} else if seen&(1<<field) != 0 {
			return fmt.Errorf("%s is given more than once", names[field])
		}
		seen |= 1 << field
		return value(field)
	})
}

func decodeObject(d *json.Decoder, value func(name string) error) error {
	return decodeEach(d, '{', "the body, its operations and its tokens are objects", func() error {
		token, err := d.Token()
		if err != nil {
			return err
		}
		name, _ := token.(string) // Token returns nothing else here
		return value(name)
	})
}

// decodeEach reads a list or an object, for which null stands if it is empty.
func decodeEach(d *json.Decoder, open json.Delim, otherwise string, entry func() error) error {
	if begin, err := d.Token(); err != nil || begin == nil {
		return err
	} else if begin != open {
		return errors.New(otherwise)
	}
	for d.More() {
		if err := entry(); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}
