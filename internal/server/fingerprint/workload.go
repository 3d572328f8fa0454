package fingerprint

import (
	"fmt"

	"github.com/tagma-db/tagma/kv"
)

// workload returns the operations of each request. It fills enough rows to split
// tree nodes, and then uses every kind of operation, some of which are refused.
func workload() [][][]byte {
	key := func(i int) []byte { return fmt.Appendf(nil, "key/%03d", i) }
	all := kv.Prefix([]byte("key/"))
	fill := [][]byte{{0xff}} // a malformed operation
	for i := range 100 {
		fill = append(fill, kv.Put{Key: key(i * 37 % 80), Value: key(i)}.Encode())
	}
	requests := [][][]byte{fill}
	for _, op := range []kv.Op{
		kv.Grant{ID: 1, TTL: 2},
		kv.Grant{ID: 2, TTL: 60},
		kv.Put{Key: key(1), Lease: 1, PrevKV: true},
		kv.Put{Key: key(2), Lease: 2, IgnoreValue: true},
		kv.Put{Key: key(3), Lease: 3},
		kv.KeepAlive{ID: 2},
		kv.TimeToLive{ID: 2, Keys: true},
		kv.Leases{},
		kv.Revoke{ID: 2},
		kv.Range{Interval: all, Limit: 5, SortBy: kv.TargetMod, Descending: true},
		kv.Txn{
			Compares: []kv.Compare{{Interval: kv.Interval{Key: key(4)}, Target: kv.TargetVersion, Relation: kv.Greater}},
			Then:     []kv.Op{kv.Put{Key: key(4)}, kv.Range{Interval: all, CountOnly: true}},
		},
		kv.DeleteRange{Interval: kv.Interval{Key: key(10), End: key(60)}, PrevKV: true},
		kv.Changes{From: kv.Position{Revision: 95}, To: 105, PrevKV: true},
		kv.Compact{Revision: 105},
		kv.Range{Interval: all, Revision: 50},
		kv.Replay{Events: []kv.Event{{KV: kv.KV{Key: key(90), Create: 200, Mod: 200, Version: 1}}}, Revision: 200},
		kv.Access{Do: kv.AccessEnable},
		kv.Access{Do: kv.UserAdd, User: kv.Root},
		kv.Access{Do: kv.UserList},
		kv.As{User: kv.Root, Op: kv.Put{Key: key(5)}},
		kv.Put{Key: key(6), Value: key(6)},
		kv.Range{Interval: all},
	} {
		requests = append(requests, [][]byte{op.Encode()})
	}
	return requests
}

// writerWorkload reads the writers that workload has left.
func writerWorkload() [][]byte {
	key := []byte("key/006")
	return [][]byte{
		kv.DeleteRange{Interval: kv.Key(key), Expired: true}.Encode(),
		kv.Versions{Key: key}.Encode(),
		kv.Changes{From: kv.Position{Revision: 200}, To: 202, Writers: true}.Encode(),
		kv.GetHistory{At: 2, Final: true}.Encode(),
		kv.Range{Interval: kv.Key(key), Revision: 200, Before: 1 << 40}.Encode(),
	}
}
