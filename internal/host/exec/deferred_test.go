package exec

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// wideParts returns a request of empty parts, each of which names many keyspaces that do not exist.
func (x *table) wideParts(keyspace []byte, count int) *message.Request {
	return x.partsOfWidth(twophase.NarrowParts, keyspace, count)
}

func (x *table) partsOfWidth(width int, keyspace []byte, count int) *message.Request {
	var ops [][]byte
	for i := range count {
		m := twophase.Manifest{Client: x.client.Public(), Deadline: x.wall + twophase.Window,
			Parts: []twophase.Member{{Keyspace: string(keyspace), Digest: sha256.Sum256(kv.Txn{}.Encode())}}}
		for len(m.Parts) < width {
			m.Parts = append(m.Parts, twophase.Member{Keyspace: fmt.Sprint(x.state.Seq, i, len(m.Parts))})
		}
		ops = append(ops, kv.Prepare{Manifest: m.Encode()}.Encode())
	}
	return x.next(keyspace, 2, ops...)
}

func TestAbandonedPartsLeaveFewFences(t *testing.T) {
	x := newTable(t, 0, 0)
	before := x.keyspaces()
	for range 4 {
		x.batch(x.wideParts(left, twophase.MaxClientPrepared))
		x.wall += 1000
		x.batch(x.wideParts(left, 1)) // its review urges them
	}
	if made := x.keyspaces() - before; made != 1+twophase.MaxClientPrepared {
		t.Errorf("I7: the parts have left %d keyspaces; want their own, and one fence for each part of the first request", made)
	}
}

// The client cancels its parts in the request that has them urged, when their fences are already on their way.
func TestLateCancellationsLeaveFewFences(t *testing.T) {
	x := newTable(t, 0, 0)
	before := x.keyspaces()
	for range 4 {
		parts := x.wideParts(left, twophase.MaxClientPrepared)
		x.batch(parts)
		x.wall += 1000
		var ops [][]byte
		parts.Each(func(raw []byte) {
			if len(ops) == 0 {
				ops = append(ops, raw) // its review urges them
			}
			op, err := kv.DecodeOp(raw)
			if err != nil {
				t.Fatal(err)
			}
			ops = append(ops, kv.Cancel{Manifest: op.(kv.Prepare).Manifest}.Encode())
		})
		x.batch(x.next(left, 2, ops...))
	}
	if aborts := x.transactions.Aborts; aborts == 0 {
		t.Fatal("no part was cancelled")
	}
	if made := x.keyspaces() - before; made != 1+twophase.MaxClientPrepared {
		t.Errorf("I7: the parts have left %d keyspaces; want their own, and one fence for each part of the first request", made)
	}
}

// The replica restarts before each request, because the allowance decides results and must be in the rows [I3].
func TestPartsOfAKeyAreBoundedAcrossKeyspaces(t *testing.T) {
	x, links := newTable(t, 0, 0), 0
	for i := range 4 {
		x.Executor = New(x.Options, &State{Record: x.state.Record, Rows: x.state.Rows}, x.epoch)
		keyspace := fmt.Append(nil, "space", i)
		x.batch(x.wideParts(keyspace, 100))
		for p := range x.Ledger(keyspace).Pending {
			links += len(p.Notices)
		}
	}
	if links > twophase.MaxLinks || links <= twophase.MaxLinks-twophase.NarrowParts {
		t.Errorf("I7: the members repeat %d notices for one key; want just under %d", links, twophase.MaxLinks)
	}
}

func TestPartMayNameOnlyKeyspacesOfItsKey(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Control().Policy.Put(directory.Client{Key: x.client.Public(), Rights: directory.Write, Keyspaces: []string{"left*"}})
	for peer, want := range map[string]kv.Code{"left2": kv.CodeOK, "right": kv.CodeConflict} {
		_, parts := x.transaction(left, []byte(peer), kv.Txn{}, kv.Txn{})
		x.expect(want, left, parts[0])
		_, parts = x.transaction([]byte(peer), left, kv.Txn{}, kv.Txn{})
		x.expect(want, left, parts[1])
	}
}
