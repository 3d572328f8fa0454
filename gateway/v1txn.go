package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
)

// v1Op is an operation of a transaction, or one of its conditions.
type v1Op struct {
	Key     string  `json:"key"`
	Key64   []byte  `json:"key64"`
	Value   *string `json:"value"`
	Value64 []byte  `json:"value64"`
	Mod     *int64  `json:"mod"`    // a condition: the revision of the newest put, 0 for none
	Delete  bool    `json:"delete"` // with a key alone: read it

	Keyspace *string `json:"keyspace"`
	Table    *string `json:"table"`
}

// v1Tokens has the caller's token for each other keyspace, by name.
type v1Tokens map[string]string

// UnmarshalJSON implements json.Unmarshaler. It bounds the text before it builds a map.
func (t *v1Tokens) UnmarshalJSON(text []byte) error {
	if len(text) > maxHeader {
		return errors.New("tokens is longer than 64 KiB")
	}
	return json.Unmarshal(text, (*map[string]string)(t))
}

// v1Ops is a list of a transaction. It is left as soon as it is too long: a few megabytes of
// {} would take a hundred.
type v1Ops []v1Op

// UnmarshalJSON implements json.Unmarshaler.
func (l *v1Ops) UnmarshalJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	begin, err := d.Token()
	if *l = nil; err != nil || begin == nil {
		return err
	} else if begin != json.Delim('[') {
		return errors.New("if, then and else are lists")
	}
	for d.More() {
		var one v1Op
		if len(*l) == kv.TxnOpsCeiling {
			return kv.CodeTooManyOps
		} else if err := d.Decode(&one); err != nil {
			return err
		} else if err := one.check(); err != nil {
			return err
		}
		*l = append(*l, one)
	}
	return nil
}

// check refuses what means two things: one of them would be left out.
func (o *v1Op) check() error {
	said := 0
	for _, one := range []bool{o.Mod != nil, o.Value != nil, o.Value64 != nil, o.Delete} {
		if one {
			said++
		}
	}
	if said > 1 || o.Key != "" && o.Key64 != nil {
		return errors.New("a key can have one of mod, value, value64 and delete")
	}
	for _, name := range []*string{o.Keyspace, o.Table} {
		if name != nil && (*name == "" || len(*name) > pbft.MaxKeyspace) {
			return errors.New("the name of a keyspace or table has 1 to 255 bytes")
		}
	}
	return nil
}

// store is the keyspace or table of the key, in a request that addresses whole.
func (o *v1Op) store(whole txnparts.Store) (s txnparts.Store) {
	if o.Keyspace != nil {
		s.Keyspace = *o.Keyspace
	}
	if o.Table != nil {
		s.Table = *o.Table
	}
	return s.Within(whole)
}

func (o *v1Op) key() []byte {
	if o.Key64 != nil {
		return o.Key64
	}
	return []byte(o.Key)
}

func (o *v1Op) value() []byte {
	if o.Value != nil {
		return []byte(*o.Value)
	}
	return o.Value64
}

func (o *v1Op) op() (kv.Op, error) {
	key := kv.Interval{Key: o.key()}
	switch {
	case o.Mod != nil:
		return nil, bad("mod belongs to a condition")
	case o.Delete:
		return kv.DeleteRange{Interval: key}, nil
	case o.Value != nil || o.Value64 != nil:
		return kv.Put{Key: o.key(), Value: o.value()}, nil
	}
	return kv.Range{Interval: key}, nil
}

// v1Txn is the body of a request for a transaction.
type v1Txn struct {
	If, Then, Else v1Ops
	Tokens         v1Tokens
}

// parts divides the transaction of a request that addresses whole.
func (in *v1Txn) parts(whole txnparts.Store) (txn txnparts.Txn, _ error) {
	for i := range in.If {
		c := kv.Compare{Interval: kv.Interval{Key: in.If[i].key()}, Relation: kv.Equal}
		switch one := &in.If[i]; {
		case one.Mod != nil:
			c.Target, c.Number = kv.TargetMod, *one.Mod
		case one.Value != nil || one.Value64 != nil:
			c.Target, c.Value = kv.TargetValue, one.value()
		default:
			return txn, bad("a condition has a mod or a value")
		}
		if err := txn.If(in.If[i].store(whole), c); err != nil {
			return txn, bad("%v", err)
		}
	}
	for _, branch := range []struct {
		from v1Ops
		add  func(txnparts.Store, kv.Op) error
	}{{in.Then, txn.Then}, {in.Else, txn.Else}} {
		for i := range branch.from {
			one, err := branch.from[i].op()
			if err != nil {
				return txn, err
			}
			if err := branch.add(branch.from[i].store(whole), one); err != nil {
				return txn, bad("%v", err)
			}
		}
	}
	return txn, nil
}

func (x *v1) txn() error {
	if err := x.unconditional(); err != nil {
		return err
	}
	var in v1Txn
	d := json.NewDecoder(http.MaxBytesReader(x.w, x.r.Body, 2*kv.OpCeiling))
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil {
		return bad("the transaction cannot be read: %v", err)
	} else if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return bad("unexpected data after the transaction; send one JSON object per request")
	}
	txn, err := in.parts(x.ownStore())
	if err != nil {
		return err
	}
	reply, revision, err := x.runParts(&txn, in.Tokens)
	if err != nil {
		return err
	}
	_ = x.tellTxn(reply, revision) // fails only if the caller has gone
	return nil
}

// tellTxn encodes one result at a time. Across shards they can have 64 MiB, and six times that as JSON.
func (x *v1) tellTxn(reply kv.TxnReply, revision int64) error {
	for _, r := range reply.Replies {
		if r, ok := r.(kv.RangeReply); ok && len(r.KVs) > 0 {
			holds(x.r.Context(), len(r.KVs[0].Key)+len(r.KVs[0].Value))
		}
	}
	x.w.Header().Set("Content-Type", "application/json")
	text := []byte(`{"results":[`)
	for i, r := range reply.Replies {
		result, err := encodeResult(r)
		if err != nil {
			return err
		}
		if i > 0 {
			text = append(text, ',')
		}
		if text = append(text, result...); len(text) > smallAnswer {
			if _, err := x.w.Write(text); err != nil {
				return err
			}
			text = text[:0]
		}
	}
	_, err := fmt.Fprintf(x.w, `%s],"revision":%d,"succeeded":%t}`+"\n", text, revision, reply.Succeeded)
	return err
}

// encodeResult returns the JSON for one operation of a transaction.
func encodeResult(r kv.Reply) ([]byte, error) {
	switch r := r.(type) {
	case kv.RangeReply:
		if len(r.KVs) > 0 {
			return json.Marshal(v1Pair(&r.KVs[0], false))
		} else if r.More { // it exists, but did not fit into the answer
			return []byte(`{"cut":true}`), nil
		}
		return []byte("null"), nil
	case kv.DeleteReply:
		return fmt.Appendf(nil, `{"deleted":%d}`, r.Deleted), nil
	}
	return []byte("{}"), nil
}
