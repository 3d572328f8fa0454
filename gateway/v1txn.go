package gateway

import (
	"errors"
	"net/http"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// v1Op is an operation of a transaction or a batch, or a condition of a transaction.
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

// v1Ops is a list of a transaction or a batch, with at most kv.TxnOpsCeiling entries.
type v1Ops []*v1Op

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
		if name != nil && (*name == "" || len(*name) > message.MaxKeyspace) {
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
		switch one := in.If[i]; {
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
	in, err := decodeTxn(http.MaxBytesReader(x.w, x.r.Body, 2*kv.OpCeiling))
	if err != nil {
		return err
	}
	txn, err := in.parts(x.ownStore())
	if err != nil {
		return err
	}
	var reply kv.TxnReply
	var revision int64
	err = x.withCurrentTables(func() (err error) {
		reply, revision, err = x.runParts(&txn, in.Tokens)
		return err
	})
	if errors.Is(err, kv.CodeTooManyOps) {
		cause, next := advice.Split(err)
		return advice.Wrap(err, advice.Join(next, "if it need not be atomic, use POST /v1/batch"), "%s", cause)
	} else if err != nil {
		return err
	}
	_ = x.tellTxn(reply, revision) // fails only if the caller has gone
	return nil
}

// longReplies bounds the replies that can carry values: one from each keyspace or shard that is read.
// It counts no more than a narrow transaction can have, because many keys mostly share few shards; see shardsRead.
func longReplies(txn *txnparts.Txn) (replies int) {
	reads := func(branch []kv.Op) (n int) {
		for _, op := range branch {
			if _, ok := op.(kv.Range); ok {
				n++
			}
		}
		return n
	}
	for _, p := range txn.Parts {
		n := max(reads(p.Op.Then), reads(p.Op.Else))
		if p.Store.Table == "" {
			n = min(n, 1)
		}
		replies += n
	}
	return min(replies, twophase.NarrowParts)
}

// shardsRead counts the keyspaces and shards that a transaction reads, by the splits that the gateway has met so far.
func shardsRead(txn *txnparts.Txn, stores []store) (count int) {
	for i, p := range txn.Parts {
		table, isTable := stores[i].(*client.Table)
		shards := map[int]bool{}
		for _, op := range slices.Concat(p.Op.Then, p.Op.Else) {
			if r, reads := op.(kv.Range); reads && isTable {
				shards[table.ShardOf(r.Key)] = true
			} else if reads {
				shards[0] = true
			}
		}
		count += len(shards)
	}
	return count
}

// tellTxn encodes one result at a time. Across shards they can have 512 MiB, and six times that as JSON.
func (x *v1) tellTxn(reply kv.TxnReply, revision int64) error {
	for _, r := range reply.Replies {
		if r, ok := r.(kv.RangeReply); ok && len(r.KVs) > 0 {
			holds(x.r.Context(), len(r.KVs[0].Key)+len(r.KVs[0].Value))
		}
	}
	x.w.Header().Set("Content-Type", "application/json")
	out := v1Writer{to: x.w}
	out.printf(`{"results":[`)
	for i, r := range reply.Replies {
		out.separate(i)
		out.result(r)
	}
	out.printf(`],"revision":%d,"succeeded":%t}`+"\n", revision, reply.Succeeded)
	return out.flush()
}
