package local

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

// deferredWork starts each kind of work in the table's root that goes on after its request.
var deferredWork = map[string]func(*governed){
	"fences": func(x *governed) {
		x.Batch(x.wideParts(x.Root, twophase.MaxClientPrepared))
		x.Wall += 1000
	},
	"commit": func(x *governed) {
		x.Expect(kv.CodeOK, x.Root, kv.Put{Key: []byte("k"), Value: make([]byte, 1<<20)})
		x.Lock(x.Root, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k"), IgnoreValue: true}}})()
	},
	"range delete": func(x *governed) {
		x.PutMany(x.Root, 24, 0)
		x.Expect(kv.CodeOK, x.Root, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))})
	},
	"revocation": func(x *governed) {
		x.Expect(kv.CodeOK, x.Root, kv.Grant{ID: 1, TTL: 60})
		x.PutMany(x.Root, 24, 1)
		x.Expect(kv.CodeOK, x.Root, kv.Revoke{ID: 1})
	},
	"expiry": func(x *governed) {
		x.Expect(kv.CodeOK, x.Root, kv.Grant{ID: 1, TTL: kv.MinTTL})
		x.PutMany(x.Root, 8, 1)
		for end := x.Wall + 1000*kv.MinTTL; x.due() < end; x.Batch() {
			x.Wall = x.due()
		}
		x.Wall = x.due()
	},
	"compaction": func(x *governed) {
		x.PutMany(x.Root, 32, 0)
		x.Expect(kv.CodeOK, x.Root, kv.Compact{Revision: int64(x.Expect(kv.CodeOK, x.Root, exectest.Get("k")).Revision)})
	},
	"history of a shard": func(x *governed) {
		x.Sessions.Expiry *= 100 // the history lasts for hours
		x.PutMany(x.Root, 32, 0)
		const period = 3_600_000 // the default of table-history
		x.Wall += period
		x.Batch()
		x.Wall += period
	},
	"shortened history": func(x *governed) {
		x.Expect(kv.CodeOK, x.Root, kv.SetRetention{Millis: kv.AllHistory})
		x.PutMany(x.Root, 32, 0)
		x.Wall += 3000
		x.Expect(kv.CodeOK, x.Root, kv.SetRetention{Millis: kv.MinHistory})
	},
	"defragmentation": func(x *governed) { x.Expect(kv.CodeOK, x.Root, kv.Sweep{Defragment: true}) },
	"drop":            func(x *governed) { x.Expect(kv.CodeOK, x.Root, kv.Drop{}) },
	"split": func(x *governed) {
		x.PutMany(x.Root, 8, 0)
		x.Order(directory.SplitShard{Levels: 1})
	},
}

func TestDeferredWorkIsChargedToItsKey(t *testing.T) {
	for name, cause := range deferredWork {
		t.Run(name, func(t *testing.T) {
			x, charged, other := govern(exectest.NewTable(t, 0, 0)), map[auth.PublicKey]int{}, directorytest.Signer(3).Public()
			x.Control().Policy.Put(directory.Client{Key: other, Rights: directory.Write})
			x.OnWork(func(client auth.PublicKey, units int) { charged[client] += units })
			cause(x)
			clear(charged)
			parts := x.Transaction(x.Root, right, kv.Txn{}, kv.Txn{})
			x.Batch(x.Next(x.Root, 3, parts[0].Encode())) // another key has the keyspace review its parts
			x.Finish()
			x.Batch(x.Next(left, 2, exectest.Get("k").Encode()), x.Next(left, 2, exectest.Get("k").Encode()), x.Next(left, 3, exectest.Get("k").Encode()))
			if own := charged[x.Client.Public()]; own < instalment/4 || own > instalment || charged[other] > 0 {
				t.Errorf("the next slot charges the key %d units, and the other key has paid %d", own, charged[other])
			}
		})
	}
}

func TestLaterWriterInheritsNoBacklog(t *testing.T) {
	x, other := govern(exectest.NewTable(t, 0, 0)), directorytest.Signer(3).Public()
	x.Control().Policy.Put(directory.Client{Key: other, Rights: directory.Write})
	x.OnWork(func(client auth.PublicKey, units int) {
		if client == other {
			t.Errorf("the other key is charged %d units", units)
		}
	})
	x.PutMany(left, 56, 0)
	x.Expect(kv.CodeOK, left, kv.DeleteRange{Interval: kv.Prefix([]byte("key"))})
	for range 4 {
		x.Batch(x.Next(left, 3, exectest.Puts("z", "v").Encode()))
	}
}
