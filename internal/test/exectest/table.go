package exectest

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// NewTable returns a Group of a kv.Machine with one root shard, which a split copies in many steps.
func NewTable(t *testing.T, keys, valueBytes int) *Group {
	x := New(t, kv.Machine{})
	x.Header = shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}
	x.Founding.Policy.Settings.PageBytes, x.Root = 8<<10, []byte(x.Header.RootNames()[0])
	x.Expect(kv.CodeOK, x.Root, kv.InitShard{Header: x.Header.Encode()})
	for i := range keys {
		x.Expect(kv.CodeOK, x.Root, kv.Put{Key: fmt.Append(nil, "key", i), Value: make([]byte, valueBytes)})
	}
	return x
}

// Try executes one operation of the client.
func (x *Group) Try(keyspace []byte, op kv.Op) (r kv.Result, answered bool) {
	results, err := message.DecodeResults(x.Ask(x.Next(keyspace, client, op.Encode())).Result, 1)
	if err != nil {
		return r, false
	}
	r, err = kv.DecodeResult(results[0])
	return r, err == nil
}

// Expect is Try for an operation that must be answered with a code.
func (x *Group) Expect(want kv.Code, keyspace []byte, op kv.Op) kv.Result {
	x.T.Helper()
	r, answered := x.Try(keyspace, op)
	if !answered || r.Code != want {
		x.T.Fatalf("%T on %s: answered %t with %v; want %v", op, keyspace, answered, r.Code, want)
	}
	return r
}

// Puts returns a transaction of one put.
func Puts(key, value string) kv.Txn {
	return kv.Txn{Then: []kv.Op{kv.Put{Key: []byte(key), Value: []byte(value)}}}
}

// Get returns the read of one key.
func Get(key string) kv.Range { return kv.Range{Interval: kv.Key([]byte(key))} }

// PutMany puts so many times 128 keys.
func (x *Group) PutMany(keyspace []byte, txns int, lease int64) {
	for i := range txns {
		var op kv.Txn
		for j := range kv.MaxTxnOps {
			op.Then = append(op.Then, kv.Put{Key: fmt.Append(nil, "key", i, j), Lease: lease})
		}
		x.Expect(kv.CodeOK, keyspace, op)
	}
}

// FillBeyondADeletionStep puts more keys than one slot deletes.
func (x *Group) FillBeyondADeletionStep(keyspace []byte) {
	x.PutMany(keyspace, exec.DeleteRows/kv.MaxTxnOps+1, 0)
}

// Order gives the group a task for the root shard.
func (x *Group) Order(order directory.SplitShard) {
	order.Key = directory.KeyOf(x.Root)
	o := x.Control().Orders
	o.Number, o.Task = o.Number+1, directory.Split{order}.Task(o.Task.Number+1)
	x.Witness(control.TopicOrders, o.Number, &o)
}

// Transaction returns the parts of one over two keyspaces, of which the first coordinates.
func (x *Group) Transaction(first, second []byte, a, b kv.Txn) [2]kv.Prepare {
	m := twophase.Manifest{Client: x.Client.Public(), Nonce: [2]uint64{x.State.Seq}, Deadline: x.Wall + twophase.Window,
		Parts: []twophase.Member{
			{Keyspace: string(first), Digest: sha256.Sum256(a.Encode())},
			{Keyspace: string(second), Digest: sha256.Sum256(b.Encode())},
		}}
	return [2]kv.Prepare{{Manifest: m.Encode(), Part: a}, {Manifest: m.Encode(), Part: b}}
}

// Lock prepares a part, and returns what commits it. The other part is in the keyspace "right".
func (x *Group) Lock(keyspace []byte, part kv.Txn) (commit func()) {
	x.T.Helper()
	other := []byte("right")
	parts := x.Transaction(keyspace, other, part, kv.Txn{})
	x.Expect(kv.CodeOK, keyspace, parts[0])
	return func() {
		x.T.Helper()
		x.Expect(kv.CodeOK, other, parts[1])
	}
}
