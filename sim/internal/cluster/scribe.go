package cluster

import (
	"fmt"

	"github.com/tagma-db/tagma/kv"
)

const (
	bulkKeys = 2100 // more than an operation deletes directly
	bulkTxn  = 100  // puts of one transaction
)

var (
	bulkPrefix  = []byte("s")
	probePrefix = []byte("z") // every watcher selects these keys, and may read them
)

func bulkKey(i int) []byte { return fmt.Appendf(nil, "%s%04d", bulkPrefix, i) }

// watchedKeys are those that scribes write, in ascending order.
var watchedKeys = []string{"p0", "p1", "p2", "q0", "q1", "q2", "r0", "r1", "r2"}

// scribe writes the keys of a keyspace that has watchers. It acts for the user root.
type scribe struct{ *client }

func (w *world) newScribe(k *keyspace) *scribe {
	return &scribe{client: w.newClient(k, w.takeKey(&w.delegates))}
}

func asRoot(op kv.Op) kv.Op { return kv.As{User: kv.Root, Op: op} }

func (s *scribe) key() []byte { return []byte(pick(s.w, watchedKeys...)) }

// put may be too large for the smallest window.
func (s *scribe) put(key []byte, unique int64) kv.Op {
	return kv.Put{Key: key, Value: fmt.Append(make([]byte, pick(s.w, 0, 0, 40, 600, 600, 1500, 1500, 4000)), unique)}
}

// next is a workload.
func (s *scribe) next(_ *client, unique int64) kv.Op {
	w := s.w
	switch w.random.IntN(12) {
	case 0:
		return asRoot(kv.DeleteRange{Interval: kv.Interval{Key: s.key(), End: fmt.Append(s.key(), unique)}})
	case 1, 2:
		var txn kv.Txn
		for _, at := range w.random.Perm(len(watchedKeys))[:w.between(2, 4)] {
			if key := []byte(watchedKeys[at]); len(txn.Then) > 0 && w.oneIn(3) {
				txn.Then = append(txn.Then, kv.DeleteRange{Interval: kv.Key(key)})
			} else {
				txn.Then = append(txn.Then, s.put(key, unique))
			}
		}
		return asRoot(txn)
	case 3:
		return s.compaction(unique)
	case 4, 5:
		if s.lease == 0 {
			s.lease = unique
			return asRoot(kv.Grant{ID: unique, TTL: kv.MinTTL})
		}
		return asRoot(kv.Put{Key: s.key(), Value: fmt.Append(nil, unique), Lease: s.lease})
	}
	return asRoot(s.put(s.key(), unique))
}

// compaction is of the current revision. It is a put if that has been asked for already.
func (s *scribe) compaction(unique int64) kv.Op {
	if op := asRoot(kv.Compact{Revision: int64(s.space.revision())}); s.w.truth.ops[string(op.Encode())] == nil {
		return op
	}
	return asRoot(s.put(s.key(), unique))
}

// store runs an operation until a replica with a full disk no longer refuses it.
func (s *scribe) store(op func(unique int64) kv.Op) {
	for {
		o := s.begin(func(_ *client, unique int64) kv.Op { return asRoot(op(unique)) })
		if s.w.await("a write", func() bool { return o.done }); !o.refused {
			return
		}
		s.w.sleep(second / 4)
	}
}

// leaseOneKey stores a key that expires soon.
func (s *scribe) leaseOneKey() {
	var id int64
	s.store(func(unique int64) kv.Op {
		id = unique
		return kv.Grant{ID: id, TTL: kv.MinTTL}
	})
	s.store(func(unique int64) kv.Op { return kv.Put{Key: s.key(), Value: fmt.Append(nil, unique), Lease: id} })
}

// fillBulk stores the bulk keys, and returns an operation that deletes them all: by their range, or by their lease.
func (s *scribe) fillBulk() func(unique int64) kv.Op {
	var lease int64
	if s.w.oneIn(2) {
		s.store(func(unique int64) kv.Op {
			lease = unique
			return kv.Grant{ID: lease, TTL: 60}
		})
	}
	for first := 0; first < bulkKeys; first += bulkTxn {
		s.store(func(unique int64) kv.Op {
			txn := kv.Txn{Else: []kv.Op{kv.Range{Interval: kv.Key(bulkPrefix), Limit: unique}}}
			for i := range bulkTxn {
				txn.Then = append(txn.Then, kv.Put{Key: bulkKey(first + i), Lease: lease})
			}
			return txn
		})
	}
	return func(unique int64) kv.Op {
		if lease != 0 {
			return kv.Revoke{ID: lease}
		}
		return kv.DeleteRange{Interval: kv.Interval{Key: bulkPrefix, End: fmt.Append(bulkKey(bulkKeys), unique)}}
	}
}
