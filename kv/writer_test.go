package kv_test

import (
	"github.com/tagma-db/tagma/kv"
)

// writerOps are the operations and options that came with writers.
func writerOps() []kv.Op {
	key := kv.Key([]byte("k"))
	changes := kv.Changes{From: kv.Position{Revision: 1}, To: 1, Writers: true}
	expired := kv.DeleteRange{Interval: key, Expired: true}
	return []kv.Op{changes, kv.KeyChanges{Changes: changes, Keys: key}, kv.ChangeLog{Keys: key, From: changes.From, Writers: true},
		expired, kv.Txn{Else: []kv.Op{expired}}}
}
