package exec

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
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

// putMany puts so many times 128 keys.
func (x *table) putMany(keyspace []byte, txns int, lease int64) {
	for i := range txns {
		var op kv.Txn
		for j := range kv.MaxTxnOps {
			op.Then = append(op.Then, kv.Put{Key: fmt.Append(nil, "key", i, j), Lease: lease})
		}
		x.expect(kv.CodeOK, keyspace, op)
	}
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

func TestPacerCountsPartsBeforeTheyExecute(t *testing.T) {
	x := newTable(t, 0, 0)
	q := x.wideParts(left, twophase.MaxClientPrepared)
	for i, want := range []bool{true, true, false} { // the second is the excess that may pass
		if x.AdmitsParts(q, 0, x.wall) != want {
			t.Errorf("request %d is admitted: %t", i, !want)
		}
	}
	if !x.AdmitsParts(x.next(left, 2, puts("k", "v").Encode()), 0, x.wall) || !x.AdmitsParts(q, pendingMillis+1, x.wall) {
		t.Error("a put has to wait, or requests that were never ordered still count")
	}
	x.SetContention(func(auth.PublicKey) bool { return false })
	if !x.AdmitsParts(q, pendingMillis+1, x.wall) {
		t.Error("a client that is alone has to wait")
	}
}

// deferredWork starts each kind of work in the table's root that goes on after its request.
var deferredWork = map[string]func(*table){
	"fences": func(x *table) {
		x.batch(x.wideParts(x.root, twophase.MaxClientPrepared))
		x.wall += 1000
	},
	"commit": func(x *table) {
		x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("k"), Value: make([]byte, 1<<20)})
		x.lock(x.root, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k"), IgnoreValue: true}}})()
	},
	"range delete": func(x *table) {
		x.putMany(x.root, 24, 0)
		x.expect(kv.CodeOK, x.root, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))})
	},
	"revocation": func(x *table) {
		x.expect(kv.CodeOK, x.root, kv.Grant{ID: 1, TTL: 60})
		x.putMany(x.root, 24, 1)
		x.expect(kv.CodeOK, x.root, kv.Revoke{ID: 1})
	},
	"expiry": func(x *table) {
		x.expect(kv.CodeOK, x.root, kv.Grant{ID: 1, TTL: kv.MinTTL})
		x.putMany(x.root, 8, 1)
		for end := x.wall + 1000*kv.MinTTL; x.Due() < end; x.batch() {
			x.wall = x.Due()
		}
		x.wall = x.Due()
	},
	"compaction": func(x *table) {
		x.putMany(x.root, 32, 0)
		x.expect(kv.CodeOK, x.root, kv.Compact{Revision: int64(x.version(x.root))})
	},
	"history of a shard": func(x *table) {
		x.Sessions.Expiry *= 100 // the history lasts for hours
		x.putMany(x.root, 32, 0)
		const period = 3_600_000 // the default of table-history
		x.wall += period
		x.batch()
		x.wall += period
	},
	"shortened history": func(x *table) {
		x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.AllHistory})
		x.putMany(x.root, 32, 0)
		x.wall += 3000
		x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.MinHistory})
	},
	"defragmentation": func(x *table) { x.expect(kv.CodeOK, x.root, kv.Sweep{Defragment: true}) },
	"drop":            func(x *table) { x.expect(kv.CodeOK, x.root, kv.Drop{}) },
	"split": func(x *table) {
		x.putMany(x.root, 8, 0)
		x.order(directory.SplitShard{Levels: 1})
	},
}

func TestDeferredWorkIsChargedToItsKey(t *testing.T) {
	for name, cause := range deferredWork {
		t.Run(name, func(t *testing.T) {
			x, charged, other := newTable(t, 0, 0), map[auth.PublicKey]int{}, directorytest.Signer(3).Public()
			x.Control().Policy.Put(directory.Client{Key: other, Rights: directory.Write})
			x.OnWork(func(client auth.PublicKey, units int) { charged[client] += units })
			cause(x)
			clear(charged)
			_, parts := x.transaction(x.root, right, kv.Txn{}, kv.Txn{})
			x.batch(x.next(x.root, 3, parts[0].Encode())) // another key has the keyspace review its parts
			x.finish()
			x.batch(x.next(left, 2, get("k").Encode()), x.next(left, 2, get("k").Encode()), x.next(left, 3, get("k").Encode()))
			if own := charged[x.client.Public()]; own < instalment/4 || own > instalment || charged[other] > 0 {
				t.Errorf("the next slot charges the key %d units, and the other key has paid %d", own, charged[other])
			}
		})
	}
}

func TestLaterWriterInheritsNoBacklog(t *testing.T) {
	x, other := newTable(t, 0, 0), directorytest.Signer(3).Public()
	x.Control().Policy.Put(directory.Client{Key: other, Rights: directory.Write})
	x.OnWork(func(client auth.PublicKey, units int) {
		if client == other {
			t.Errorf("the other key is charged %d units", units)
		}
	})
	x.putMany(left, 56, 0)
	x.expect(kv.CodeOK, left, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))})
	for range 4 {
		x.batch(x.next(left, 3, puts("z", "v").Encode()))
	}
}
