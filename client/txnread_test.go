package client

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/readtxn"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestReadingTransactionLocksOnlyAsALastResort(t *testing.T) {
	read := kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key([]byte("k"))}}}
	for name, x := range map[string]struct {
		failures      int
		denied, locks bool
		want          error
	}{
		"unchanged":       {},
		"two failures":    {failures: readtxn.Attempts - 1},
		"three failures":  {failures: readtxn.Attempts, locks: true},
		"read-only key":   {failures: 10, denied: true, locks: true},
		"never unchanged": {failures: unlimited / 2, denied: true, locks: true, want: ErrConflict},
	} {
		scripted(t, func(s *script) {
			s.answer = accept
			if x.denied {
				s.answer = func(string, kv.Op) (kv.Reply, error) { return nil, conn.Denied("read-only") }
			}
			changes := 0
			s.arrive = func(keyspace string) {
				if keyspace == "b" && changes < 2*x.failures {
					changes++
					kv.Machine{}.Execute(s.rows(keyspace), machine.Call{Protocol: s.protocol, Op: putsOf("k").Encode()})
				}
			}
			_, err := s.c.Transact(s.t.Context(), s.c.Keyspace("a").Part(read), s.c.Keyspace("b").Part(read))
			if !errors.Is(err, x.want) || Unknown(err) || (len(s.sent) > 0) != x.locks {
				t.Errorf("%s: %v after %d parts", name, err, len(s.sent))
			}
		})
	}
}

func TestReadingTransactionFollowsASplitInEitherRound(t *testing.T) {
	for round := range 2 {
		m := newModel(t, protocol.Newest)
		table := m.create(byFirstPart)
		keys := m.fill(table, 20, 1)
		m.splitAll(1)
		op := kv.Txn{Compares: []kv.Compare{kv.Absent([]byte(keys[0]))}}
		for _, key := range keys {
			op.Else = append(op.Else, kv.Range{Interval: kv.Key([]byte(key))})
		}
		_, _, err := table.Txn(t.Context(), op)
		m.must(err)
		shards, calls := table.Keyspaces(), 0
		victim := shards[table.ShardOf([]byte(keys[0]))]
		m.arrive = func(keyspace string) {
			if keyspace != victim {
				return
			}
			if calls == round {
				m.splitLocked(keyspace, 1, 8)
			}
			calls++
		}
		reply, _, err := table.Txn(t.Context(), op)
		m.must(err)
		var found []string
		for _, r := range reply.Replies {
			found = append(found, keysOf(r.(kv.RangeReply).KVs)...)
		}
		if reply.Succeeded || fmt.Sprint(found) != fmt.Sprint(keys) || len(table.Keyspaces()) != len(shards)+1 {
			t.Errorf("with a split in round %d, it finds %q in %d shards", round, found, len(table.Keyspaces()))
		}
	}
}

// Unless a read is exact, its rows may be older than the revision that it reports. The second round
// looks only for later changes, so it would miss a write between the two [I21].
func TestReadingTransactionNeedsTheRevisionOfItsRows(t *testing.T) {
	m := newModel(t, protocol.Newest)
	set := func(keyspace, value string) {
		kv.Machine{}.Execute(m.rows(keyspace), machine.Call{Protocol: m.protocol, Op: kv.Put{Key: []byte("k"), Value: []byte(value)}.Encode()})
	}
	set("a", "old")
	set("b", "old")
	// One transaction changes both keyspaces just after the first read of either.
	var serial sync.Mutex
	written := false
	c := standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
		serial.Lock()
		defer serial.Unlock()
		out := m.execute(auth.PublicKey{}, keyspace, k)
		op, _ := kv.LimitsAt(m.protocol, machine.Limits{}).DecodeOp(k.Op)
		if _, isPart := op.(kv.ReadPart); isPart && !written {
			written = true
			set("a", "new")
			set("b", "new")
			if !k.Exact {
				out.Version = kv.Machine{}.Version(m.rows(string(keyspace)))
			}
		}
		return out
	})
	read := kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key([]byte("k"))}}}
	replies, err := c.Transact(t.Context(), c.Keyspace("a").Part(read), c.Keyspace("b").Part(read))
	m.must(err)
	for i, reply := range replies {
		if got := reply.Replies[0].(kv.RangeReply).KVs[0].Value; string(got) != "new" {
			t.Errorf("I21: part %d has read %q, from before a transaction that the other part has seen", i, got)
		}
	}
}
