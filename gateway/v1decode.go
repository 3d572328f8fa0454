package gateway

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

// decodeTxn reads the body of /v1/txn.
func decodeTxn(body io.Reader) (in v1Txn, _ error) {
	if err := input.DecodeJSON(body, &in, txnLists); err != nil {
		return in, unreadable("transaction", err)
	}
	return in, nil
}

// unreadable explains an error in a body.
func unreadable(what string, err error) error {
	if e, ok := errors.AsType[*json.SemanticError](err); ok && e.Err != nil {
		return bad("the %s cannot be read: %.80q: %.200v", what, e.JSONPointer, e.Err)
	} else if ok {
		return bad("the %s cannot be read: %.80q has the wrong type; the body and its operations are objects", what, e.JSONPointer)
	} else if errors.As(err, new(*jsontext.SyntacticError)) {
		return bad("the %s cannot be read: %.200v; send one JSON object in UTF-8, with binary data in base64 as key64 or value64", what, err)
	}
	return bad("the %s cannot be read: %.200v", what, err)
}

var txnLists, batchLists = listsOfAtMost(kv.TxnOpsCeiling), listsOfAtMost(maxBatchOps)

// listsOfAtMost makes a decoder check each operation, and stop before a list gets too long.
func listsOfAtMost(most int) json.Options {
	return json.WithUnmarshalers(json.UnmarshalFromFunc(func(d *jsontext.Decoder, list *v1Ops) error {
		if begin, err := d.ReadToken(); err != nil || begin.Kind() == 'n' {
			return err
		} else if begin.Kind() != '[' {
			return errors.New("if, then, else and ops are lists")
		}
		for d.PeekKind() != ']' {
			o := new(v1Op)
			if err := json.UnmarshalDecode(d, o); err != nil {
				return err
			} else if len(*list) == most {
				return kv.CodeTooManyOps
			} else if err := o.check(); err != nil {
				return err
			}
			*list = append(*list, o)
		}
		_, err := d.ReadToken()
		return err
	}))
}

// UnmarshalJSON implements json.Unmarshaler. It bounds the text before it builds a map.
func (t *v1Tokens) UnmarshalJSON(text []byte) error {
	if len(text) > maxHeader {
		return errors.New("tokens is longer than 64 KiB")
	}
	return json.Unmarshal(text, (*map[string]string)(t))
}
