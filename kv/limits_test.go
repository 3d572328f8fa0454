package kv_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var everything = kv.Interval{Key: []byte{0}, End: []byte{0}}

func TestCodes(t *testing.T) {
	long := bytes.Repeat([]byte{0}, kv.MaxKey+1) // the worst key to escape
	put := func(key []byte) kv.Op { return kv.Put{Key: key} }
	del := func(key, end []byte) kv.Op { return kv.DeleteRange{Interval: kv.Interval{Key: key, End: end}} }
	a, b := []byte("a"), []byte("b")
	many := slices.Repeat([]kv.Op{kv.Range{Interval: everything}}, kv.MaxTxnOps+1)
	for _, c := range []struct {
		name string
		op   kv.Op
		want kv.Code
	}{
		{"largest key", put(long[1:]), kv.CodeOK},
		{"key too large", put(long), kv.CodeKeyTooLarge},
		{"successor of the largest key", kv.Range{Interval: kv.Interval{Key: long, End: []byte{0}}}, kv.CodeOK},
		{"key too large to read", kv.Range{Interval: kv.Interval{Key: append(long, 0)}}, kv.CodeKeyTooLarge},
		{"end too large", kv.Range{Interval: kv.Interval{Key: a, End: append(long, 0)}}, kv.CodeKeyTooLarge},
		{"empty key", put(nil), kv.CodeEmptyKey},
		{"empty key in a txn", kv.Txn{Else: []kv.Op{del(nil, a)}}, kv.CodeEmptyKey},
		{"largest operation", kv.Put{Key: a, Value: make([]byte, kv.MaxOp-8<<10-11)}, kv.CodeOK},
		{"operation too large", kv.Put{Key: a, Value: make([]byte, kv.MaxOp-8<<10-10)}, kv.CodeTooLarge},
		{"most operations", kv.Txn{Then: many[1:], Else: many[1:]}, kv.CodeOK},
		{"too many operations", kv.Txn{Else: many}, kv.CodeTooManyOps},
		{"too many compares", kv.Txn{Compares: slices.Repeat([]kv.Compare{{Interval: everything, Target: kv.TargetMod}}, kv.MaxTxnOps+1)}, kv.CodeTooManyOps},
		{"two puts", kv.Txn{Then: []kv.Op{put(a), put(b), put(a)}}, kv.CodeDuplicateKey},
		{"put and delete", kv.Txn{Else: []kv.Op{put(b), del(a, []byte("c"))}}, kv.CodeDuplicateKey},
		{"put and delete from on", kv.Txn{Else: []kv.Op{del(a, []byte{0}), put(b)}}, kv.CodeOK},
		{"put beside delete", kv.Txn{Then: []kv.Op{put(b), del(a, b), del(a, b)}}, kv.CodeOK},
		{"one key in both branches", kv.Txn{Then: []kv.Op{put(a)}, Else: []kv.Op{put(a)}}, kv.CodeOK},
		{"txn within", kv.Txn{Then: []kv.Op{kv.Txn{}}}, kv.CodeOK},
		{"one key in both branches within", kv.Txn{Then: []kv.Op{kv.Txn{Then: []kv.Op{put(a)}, Else: []kv.Op{put(a), del(b, nil)}}}}, kv.CodeOK},
		{"one key, once within", kv.Txn{Then: []kv.Op{kv.Txn{Else: []kv.Op{put(a)}}, put(a)}}, kv.CodeDuplicateKey},
		{"one key twice within", kv.Txn{Then: []kv.Op{kv.Txn{Else: []kv.Op{put(a), put(a)}}}}, kv.CodeDuplicateKey},
		{"put within, delete outside", kv.Txn{Then: []kv.Op{kv.Txn{Then: []kv.Op{put(a)}}, del(a, b)}}, kv.CodeDuplicateKey},
		{"delete and put within two", kv.Txn{Then: []kv.Op{kv.Txn{Then: []kv.Op{del(a, b)}}, kv.Txn{Then: []kv.Op{put(a)}}}}, kv.CodeDuplicateKey},
		{"put and delete within two", kv.Txn{Then: []kv.Op{kv.Txn{Then: []kv.Op{put(a)}}, kv.Txn{Then: []kv.Op{del(a, b)}}}}, kv.CodeOK},
		{"too many with those within", kv.Txn{Then: []kv.Op{kv.Txn{Then: slices.Repeat([]kv.Op{del(a, b)}, kv.MaxTxnOps)}}}, kv.CodeTooManyOps},
		{"lease that is not", kv.Put{Key: a, Lease: 5}, kv.CodeLeaseNotFound},
		{"value that is not", kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("new"), IgnoreValue: true}}}, kv.CodeKeyNotFound},
		{"value kept and given", kv.Put{Key: a, Value: a, IgnoreValue: true}, kv.CodeMalformed},
		{"lease without a name", kv.Grant{TTL: 5}, kv.CodeLeaseNotFound},
		{"lease for ever", kv.Grant{ID: 1, TTL: kv.MaxTTL + 1}, kv.CodeTTLTooLarge},
		{"changes between none", kv.Changes{From: kv.Position{Revision: 2}, To: -5}, kv.CodeOK},
		{"changes to come", kv.Changes{From: kv.Position{Revision: 1}, To: 99}, kv.CodeFutureRevision},
		{"compact in a txn", kv.Txn{Then: []kv.Op{kv.Compact{}}}, kv.CodeMalformed},
		{"compare of the key", kv.Txn{Compares: []kv.Compare{{Interval: everything}}}, kv.CodeMalformed},
		{"future", kv.Range{Interval: everything, Revision: 99}, kv.CodeFutureRevision},
		{"future in a txn", kv.Txn{Then: []kv.Op{put(a), kv.Range{Interval: everything, Revision: 3}}}, kv.CodeFutureRevision},
		{"future compact", kv.Compact{Revision: 3}, kv.CodeFutureRevision},
	} {
		store := &memRows{}
		execute(t, store, kv.Put{Key: []byte("x")}.Encode())
		writes := store.writes
		r := execute(t, store, c.op.Encode())
		if r.Code != c.want {
			t.Errorf("%s: %v, want %v", c.name, r.Code, c.want)
		}
		if r.Code != kv.CodeOK && (store.writes != writes || r.Revision != 2) {
			t.Errorf("%s: fails but writes", c.name)
		}
	}
	for _, b := range [][]byte{nil, {0}, {6}, {255}} {
		if _, err := kv.DecodeOp(b); err != kv.CodeMalformed {
			t.Errorf("%x: %v", b, err)
		}
	}
}

func TestCompactedCarriesRevision(t *testing.T) {
	store := &memRows{}
	for range 5 {
		execute(t, store, kv.Put{Key: []byte("k")}.Encode())
	}
	execute(t, store, kv.Compact{Revision: 4}.Encode())
	for _, op := range []kv.Op{
		kv.Range{Interval: everything, Revision: 3}, kv.Compact{Revision: 4},
		kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k")}, kv.Range{Interval: everything, Revision: 3}}},
	} {
		if r := execute(t, store, op.Encode()); r.Code != kv.CodeCompacted || r.Compacted != 4 || r.Revision != 6 {
			t.Errorf("%+v: %+v", op, r)
		}
	}
}

func numbered(i int) []byte { return binary.BigEndian.AppendUint32([]byte("n"), uint32(i)) }

// TestCut reads 10 MB in pages, in both directions: every key once, each page
// at most MaxPayload, the count exact on each.
func TestCut(t *testing.T) {
	const n, size = 100, 100 << 10
	store := &memRows{}
	for i := range n {
		execute(t, store, kv.Put{Key: numbered(i), Value: make([]byte, size)}.Encode())
	}
	for _, descending := range []bool{false, true} {
		op := kv.Range{Interval: everything, Descending: descending}
		var got []kv.KV
		for pages := 1; ; pages++ {
			r := execute(t, store, op.Encode()).Reply.(kv.RangeReply)
			if left := n - len(got); int(r.Count) != left || r.More != (len(r.KVs) < left) || len(r.KVs) > 20 {
				t.Fatalf("page %d: %d pairs, count %d, more %v", pages, len(r.KVs), r.Count, r.More)
			}
			if got = append(got, r.KVs...); !r.More {
				break
			}
			if op.Key = r.Next; descending {
				op.Interval = kv.Interval{Key: everything.Key, End: append(r.Next, 0)}
			}
		}
		for i := range got {
			want := i
			if descending {
				want = n - 1 - i
			}
			if !bytes.Equal(got[i].Key, numbered(want)) {
				t.Fatalf("pair %d is %x", i, got[i].Key)
			}
		}
	}
	r := execute(t, store, kv.Range{Interval: everything, KeysOnly: true}.Encode()).Reply.(kv.RangeReply)
	if r.More || len(r.KVs) != n {
		t.Fatalf("%d keys, more %v: keys alone fit", len(r.KVs), r.More)
	}
	all := kv.DeleteRange{Interval: everything, PrevKV: true}
	if r := execute(t, store, all.Encode()); r.Code != kv.CodeAnswerTooLarge {
		t.Fatalf("previous pairs of 10 MB: %v", r.Code)
	}
	txn := kv.Txn{Then: []kv.Op{kv.Range{Interval: everything}, kv.Range{Interval: everything}}}
	replies := execute(t, store, txn.Encode()).Reply.(kv.TxnReply).Replies
	if second := replies[1].(kv.RangeReply); len(second.KVs) != 0 || !second.More || second.Count != n {
		t.Fatalf("the second range of a full answer: %+v", second)
	}
}

// TestDeleteMany deletes more keys than one step of the deletion takes.
func TestDeleteMany(t *testing.T) {
	const n = 1000
	store := &memRows{}
	for i := range n {
		execute(t, store, kv.Put{Key: numbered(i)}.Encode())
	}
	r := execute(t, store, kv.DeleteRange{Interval: everything, PrevKV: true}.Encode())
	reply := r.Reply.(kv.DeleteReply)
	if r.Revision != n+2 || reply.Deleted != n || len(reply.Prev) != n {
		t.Fatalf("revision %d, %d deleted, %d pairs", r.Revision, reply.Deleted, len(reply.Prev))
	}
	if r := execute(t, store, kv.Range{Interval: everything}.Encode()).Reply.(kv.RangeReply); r.Count != 0 {
		t.Fatalf("%d left", r.Count)
	}
}

// TestDeleteTooMany: what one operation deletes is held in memory, so it has a
// bound, over all deletes of a branch; nothing of it is done.
func TestDeleteTooMany(t *testing.T) {
	testenv.FullTier(t)
	const most = 1 << 16
	store, err := storage.OpenPebble(storage.Disk(), t.TempDir(), storage.PebbleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for i := range most + 1 {
		execute(t, store, kv.Put{Key: numbered(i)}.Encode())
		if i%100 == 0 {
			store.Commit(uint64(i + 1))
		}
	}
	store.Commit(most + 2)
	before := execute(t, store, kv.Range{Interval: everything, CountOnly: true}.Encode())
	half := numbered(most / 2)
	first, second := kv.DeleteRange{Interval: kv.Interval{Key: []byte{0}, End: half}}, kv.DeleteRange{Interval: kv.Interval{Key: half, End: []byte{0}}}
	for _, op := range []kv.Op{kv.DeleteRange{Interval: everything}, kv.Txn{Then: []kv.Op{first, second}}} {
		if r := execute(t, store, op.Encode()); r.Code != kv.CodeTooManyKeys || r.Revision != before.Revision {
			t.Fatalf("%+v: %+v", op, r)
		}
	}
	for _, op := range []kv.DeleteRange{first, second} {
		if r := execute(t, store, op.Encode()); r.Code != kv.CodeOK {
			t.Fatalf("%+v", r)
		}
	}
}

// passing counts the rows that are scanned, and the bytes that are got.
type passing struct {
	machine.Rows
	rows, bytes int
}

func (p *passing) Get(key []byte) ([]byte, bool) {
	value, ok := p.Rows.Get(key)
	p.bytes += len(value)
	return value, ok
}

func (p *passing) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	p.Rows.Scan(lo, hi, func(key, value []byte) bool {
		p.rows++
		return yield(key, value)
	})
}

// TestTransactionIsNoStandstill: a transaction of a few hundred bytes cannot make
// every replica go over the keyspace hundreds of times, nor read its largest
// values that often; nothing of it is done.
func TestTransactionIsNoStandstill(t *testing.T) {
	store := &passing{Rows: storage.NewMemRows()}
	for i := range 140 {
		var puts []kv.Op
		for j := range kv.MaxTxnOps {
			puts = append(puts, kv.Put{Key: numbered(kv.MaxTxnOps*i + j)})
		}
		execute(t, store, kv.Txn{Then: puts}.Encode())
	}
	large := kv.Interval{Key: []byte("large"), End: []byte("largf")}
	for i := range 4 {
		execute(t, store, kv.Put{Key: append([]byte("large"), byte(i)), Value: make([]byte, 1<<20)}.Encode())
	}
	count, put := kv.Range{Interval: everything, CountOnly: true}, kv.Put{Key: []byte("written")}
	sort := kv.Range{Interval: large, SortBy: kv.TargetValue, KeysOnly: true}
	exists := kv.Compare{Interval: everything, Target: kv.TargetMod, Relation: kv.Greater}
	equal := kv.Compare{Interval: large, Target: kv.TargetValue, Value: make([]byte, 1<<20)}
	counts := slices.Repeat([]kv.Op{count}, kv.MaxTxnOps-1)
	for name, op := range map[string]kv.Txn{
		"counts":           {Then: counts},
		"counts and a put": {Then: append(counts, put)},
		"compares":         {Compares: slices.Repeat([]kv.Compare{exists}, kv.MaxTxnOps), Then: append(counts, put)},
		"large values":     {Then: append(slices.Repeat([]kv.Op{sort}, kv.MaxTxnOps-1), put)},
	} {
		store.rows, store.bytes = 0, 0
		if r := execute(t, store, op.Encode()); r.Code != kv.CodeTooManyRows {
			t.Errorf("%s: %v", name, r.Code)
		}
		if store.rows > 3<<20 || store.bytes > 160<<20 {
			t.Errorf("I7: %s: %d rows and %d MiB for one transaction", name, store.rows, store.bytes>>20)
		}
	}
	few := kv.Txn{Compares: []kv.Compare{exists, equal}, Then: []kv.Op{count, sort, put}}
	if r := execute(t, store, few.Encode()); r.Code != kv.CodeOK || !r.Reply.(kv.TxnReply).Succeeded {
		t.Fatalf("an ordinary transaction: %+v", r)
	}
}

// TestDeleteLongKeys: a deletion holds the keys themselves in memory, several times.
// An operation of 20 bytes must not make that half a gigabyte.
func TestDeleteLongKeys(t *testing.T) {
	const n = 17 * kv.MaxTxnOps
	store, long := storage.NewMemRows(), bytes.Repeat([]byte("x"), 8000)
	for i := range 17 {
		var puts []kv.Op
		for j := range kv.MaxTxnOps {
			puts = append(puts, kv.Put{Key: append(numbered(kv.MaxTxnOps*i+j), long...)})
		}
		execute(t, store, kv.Txn{Then: puts}.Encode())
	}
	if r := execute(t, store, kv.DeleteRange{Interval: everything}.Encode()); r.Code != kv.CodeTooManyKeys {
		t.Fatalf("I7: %d keys of 8,000 bytes were deleted at once: %v", n, r.Code)
	}
	some := kv.Interval{Key: []byte{0}, End: numbered(1000)}
	if r := execute(t, store, kv.DeleteRange{Interval: some}.Encode()); r.Code != kv.CodeOK {
		t.Fatalf("%+v", r)
	}
}

// TestFullLeaseIsTold: the last transaction that a lease takes may bring it beyond its
// bound, and its keys are told all the same.
func TestFullLeaseIsTold(t *testing.T) {
	reply := kv.LeaseReply{TTL: 2, Keys: slices.Repeat([][]byte{[]byte("k")}, 60_000+kv.MaxTxnOps)}
	if _, err := kv.DecodeResult(kv.Result{Reply: reply}.Encode()); err != nil {
		t.Error(err)
	}
}

// TestRangeOfManyValues: the keys alone of an interval fill an answer, and each has a value
// beside. There is always a first pair, so that who reads in pages comes to an end.
func TestRangeOfManyValues(t *testing.T) {
	store, seen := storage.NewMemRows(), 0
	const count = 40_000
	for i := 0; i < count; i += kv.MaxTxnOps {
		var puts []kv.Op
		for j := range kv.MaxTxnOps {
			puts = append(puts, kv.Put{Key: append(numbered(i+j), make([]byte, 50)...), Value: make([]byte, 600)})
		}
		execute(t, store, kv.Txn{Then: puts}.Encode())
	}
	for next := everything; ; {
		reply := execute(t, store, kv.Range{Interval: next}.Encode()).Reply.(kv.RangeReply)
		if seen += len(reply.KVs); !reply.More {
			break
		}
		if len(reply.KVs) < 1000 {
			t.Fatalf("a page of %d pairs after %d", len(reply.KVs), seen)
		}
		next.Key = reply.Next
	}
	if seen < count {
		t.Errorf("%d pairs of %d", seen, count)
	}
}

// TestParts reads a long interval in parts: together they are the whole, though keys have
// many versions, some are deleted, and a part ends in the middle of a key's.
func TestParts(t *testing.T) {
	store := storage.NewMemRows()
	const count = 30_000
	for i := 0; i < count; i += kv.MaxTxnOps {
		for version := range 1 + i/kv.MaxTxnOps%3 {
			var ops []kv.Op
			for j := range kv.MaxTxnOps {
				if key := numbered(i + j); version == 2 && j%2 == 0 {
					ops = append(ops, kv.DeleteRange{Interval: kv.Interval{Key: key}})
				} else {
					ops = append(ops, kv.Put{Key: key, Value: make([]byte, i%1000)})
				}
			}
			execute(t, store, kv.Txn{Then: ops}.Encode())
		}
	}
	whole := execute(t, store, kv.Range{Interval: everything, KeysOnly: true}.Encode()).Reply.(kv.RangeReply)
	for _, op := range []kv.Range{{}, {KeysOnly: true}, {CountOnly: true}, {Limit: 700}} {
		op.Interval, op.Part = everything, true
		var keys []kv.KV
		total, parts := int64(0), 0
		for ; parts == 0 || len(op.Key) > 0; parts++ {
			r := execute(t, store, op.Encode()).Reply.(kv.RangeReply)
			if total += r.Count; op.Limit == 0 || parts == 0 {
				keys = append(keys, r.KVs...)
			}
			op.Key = r.Rest
		}
		want := int64(len(keys))
		switch {
		case op.Limit > 0:
			want = op.Limit
		case !op.CountOnly:
			want = whole.Count
		}
		if total != whole.Count || int64(len(keys)) != want || parts < 3 {
			t.Errorf("%+v: %d parts, %d keys, %d counted, of %d", op, parts, len(keys), total, whole.Count)
		}
		for i := range keys {
			if !bytes.Equal(keys[i].Key, whole.KVs[i].Key) {
				t.Fatalf("key %d is %x, not %x", i, keys[i].Key, whole.KVs[i].Key)
			}
		}
	}
}
