package kv_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// A scan pays 126 rows for each of these keys, so the allowance has room for 634.
func TestOperationsBeyondTheAllowanceAreRefusedAndWriteNothing(t *testing.T) {
	const keys = 700
	each := func(count int, op func(i int) kv.Op) (txn kv.Txn) {
		for i := range count {
			txn.Then = append(txn.Then, op(i))
		}
		return txn
	}
	between := func(from, to int) kv.Interval { return deleteBetween(from, to).Interval }
	count := func(to int) kv.Op { return kv.Range{Interval: between(0, to), CountOnly: true} }
	compare := func(to int, target kv.Target) kv.Op {
		return kv.Txn{Compares: []kv.Compare{{Interval: between(0, to), Target: target, Relation: kv.Greater}}}
	}
	for name, c := range map[string]struct {
		op         func(size int) kv.Op
		fits, over int
	}{
		"a count":           {count, 630, 640},
		"a count and a put": {func(n int) kv.Op { return kv.Txn{Then: []kv.Op{count(n), kv.Put{Key: []byte("z")}}} }, 315, 320},
		"a sorted range":    {func(n int) kv.Op { return kv.Range{Interval: between(0, n), SortBy: kv.TargetCreate, Limit: 1} }, 615, 625},
		"revisions":         {func(n int) kv.Op { return compare(n, kv.TargetMod) }, 630, 640},
		"versions":          {func(n int) kv.Op { return compare(n, kv.TargetVersion) }, 615, 625},
		"overlapping deletes": {func(n int) kv.Op {
			return each(n, func(i int) kv.Op { return deleteBetween(i, 200) })
		}, 3, 4},
		"short deletes": {func(n int) kv.Op {
			return each(n, func(i int) kv.Op { return deleteBetween(5*i, 5*i+5) })
		}, 120, 128},
	} {
		t.Run(name, func(t *testing.T) {
			k := newCounting(t, keys)
			before := slices.Clone(k.between(nil, []byte{0xff}))
			k.scanned = 0
			if r, done := k.try(t, c.op(c.over)); !done || r.Code != kv.CodeTooManyRows || k.scanned > 2*keys {
				t.Errorf("beyond the allowance: done %t with %v, after %d rows", done, r.Code, k.scanned)
			}
			if !reflect.DeepEqual(before, k.between(nil, []byte{0xff})) {
				t.Error("the refused operation has written")
			}
			if r, done := k.try(t, c.op(c.fits)); !done || r.Code != kv.CodeOK {
				t.Errorf("within the allowance: done %t with %v", done, r.Code)
			}
			old := newCounting(t, keys)
			old.protocol = protocol.V8
			if r, _ := old.try(t, c.op(c.over)); r.Code != kv.CodeOK {
				t.Errorf("version 8 answers %v", r.Code)
			}
		})
	}
}

func TestPartIsNeverRefused(t *testing.T) {
	k := newCounting(t, 700)
	for _, op := range []kv.Range{{}, {SortBy: kv.TargetValue}, {Descending: true, NoCount: true}} {
		op.Interval, op.Part, op.Revision = everything, true, 701
		if r := k.do(t, op); r.Code != kv.CodeOK || len(r.Reply.(kv.RangeReply).Rest) == 0 {
			t.Errorf("%+v gives %v", op, r.Code)
		}
	}
}

// wideTxn puts so many keys in nested transactions, and compares the first of them.
func wideTxn(keys, compares int) (txn kv.Txn) {
	for first := 0; first < keys; first += kv.MaxTxnOps {
		var within kv.Txn
		for i := first; i < min(first+kv.MaxTxnOps, keys); i++ {
			within.Then = append(within.Then, kv.Put{Key: numbered(i), Value: numbered(keys), PrevKV: i%10 == 0})
			if i < compares {
				within.Compares = append(within.Compares, kv.Compare{Interval: kv.Key(numbered(i)), Target: kv.TargetVersion, Relation: kv.Less, Number: 9})
			}
		}
		txn.Then = append(txn.Then, within)
	}
	return txn
}

func TestAllowanceCountsEachKeyOnce(t *testing.T) {
	now, old := &versioned{protocol: protocol.Newest}, &versioned{protocol: protocol.V8}
	var moves kv.Txn // as of the index entries of 100 DynamoDB items
	for keys := range slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(2560), kv.MaxTxnOps/2) {
		var within kv.Txn
		for _, i := range keys {
			within.Then = append(within.Then, kv.DeleteRange{Interval: kv.Key(numbered(i))}, kv.Put{Key: numbered(10_000 + i)})
		}
		moves.Then = append(moves.Then, within)
	}
	for _, op := range []kv.Op{wideTxn(5120, 5120), kv.DeleteRange{Interval: kv.Key(numbered(5))}, wideTxn(2048, 2048), moves,
		wideTxn(2560, 0), kv.Range{Interval: everything}} {
		if got, want := now.do(t, op), old.do(t, op); got.Code != kv.CodeOK || !reflect.DeepEqual(got, want) {
			t.Fatalf("a %T gives %v, or another reply than in version 8", op, got.Code)
		}
	}
	if code := (&versioned{protocol: protocol.Newest}).do(t, wideTxn(6700, 0)).Code; code != kv.CodeTooManyRows {
		t.Errorf("6,700 new keys give %v", code)
	}
	if code := now.do(t, wideTxn(2300, 0)).Code; code != kv.CodeTooManyRows {
		t.Errorf("2,300 keys that exist give %v", code)
	}
	now.limits = machine.Limits{TxnOps: 1100}
	if code := now.do(t, wideTxn(2300, 0)).Code; code != kv.CodeOK {
		t.Errorf("with a higher max-txn-ops, they give %v", code)
	}
}

func TestSpentAllowanceIsNoMissingKey(t *testing.T) {
	k := newCounting(t, 700)
	op := kv.Txn{Compares: []kv.Compare{{Interval: everything, Target: kv.TargetMod, Relation: kv.Greater}}}
	op.Then = []kv.Op{kv.Put{Key: wideKey(0), IgnoreValue: true}}
	op.Else = op.Then
	if code := k.do(t, op).Code; code != kv.CodeTooManyRows {
		t.Errorf("it gives %v", code)
	}
}

func TestReplayHasBoundedEvents(t *testing.T) {
	v, most := &versioned{protocol: protocol.Newest}, kv.LimitsAt(protocol.Newest, machine.Limits{}).ReplayEvents()
	op := kv.Replay{Revision: 2}
	for i := range most + 1 {
		op.Events = append(op.Events, kv.Event{KV: kv.KV{Key: numbered(i), Create: 2, Mod: 2, Version: 1}})
	}
	if code := v.do(t, op).Code; code != kv.CodeTooManyRows || most != 2000 {
		t.Errorf("%d events give %v", most+1, code)
	}
	op.Events = op.Events[:most]
	if code := v.do(t, op).Code; code != kv.CodeOK {
		t.Errorf("%d events give %v", most, code)
	}
}

// The lease's first keys are deleted, and many others lie before its last.
func TestEndOfALeaseSearchesWithinTheAllowance(t *testing.T) {
	const leased, others = 100, 1400
	k := newCounting(t, 0)
	k.do(t, kv.Grant{ID: 1, TTL: 100})
	for i := range leased + others + 1 {
		put := kv.Put{Key: wideKey(i)}
		if i < leased || i == leased+others {
			put.Lease = 1
		}
		k.do(t, put)
	}
	k.do(t, kv.Put{Key: wideKey(leased + others + 1), Lease: 1})
	for i := range leased {
		k.do(t, kv.Put{Key: wideKey(leased + others + 2 + i), Lease: 1})
	}
	k.do(t, deleteBetween(0, leased))
	k.scanned = 0
	if r := k.do(t, kv.Revoke{ID: 1}); r.Code != kv.CodeOK || k.scanned > others/2 {
		t.Errorf("it gives %v after %d rows", r.Code, k.scanned)
	}
	if left := k.countInParts(t, everything); left != others {
		t.Errorf("%d keys are left, want %d", left, others)
	}
}

func TestUsersWithTheirRolesAreBounded(t *testing.T) {
	testenv.FullTier(t)
	const roles, limit = 256, 4 << 20
	v := &versioned{protocol: protocol.Newest}
	name := func(i int) string { return fmt.Sprintf("%03d", i) + strings.Repeat("-", kv.MaxName-3) }
	for role := range roles {
		v.do(t, kv.Access{Do: kv.RoleAdd, Role: name(role)})
	}
	granted := 0
	for code := kv.CodeOK; code == kv.CodeOK && granted < limit/kv.MaxName; granted++ {
		user := name(granted / roles)
		if granted%roles == 0 {
			v.do(t, kv.Access{Do: kv.UserAdd, User: user})
		}
		if code = v.do(t, kv.Access{Do: kv.UserGrant, User: user, Role: name(granted % roles)}).Code; code != kv.CodeOK && code != kv.CodeTooManyRules {
			t.Fatal(code)
		}
	}
	if bytes := granted * kv.MaxName; bytes >= limit || bytes < limit*9/10 {
		t.Errorf("users have roles with %d bytes of names", bytes)
	}
}

// A large transaction remembers the versions that it has found, and must forget those that it replaces.
func TestLargeTransactionSeesItsOwnWrites(t *testing.T) {
	now, old := &versioned{protocol: protocol.Newest}, &versioned{protocol: protocol.V8}
	op := wideTxn(400, 400)
	op.Then = append(op.Then, kv.Range{Interval: kv.Key(numbered(7))}, kv.DeleteRange{Interval: kv.Key(numbered(500))}, kv.Range{Interval: kv.Key(numbered(500))})
	for _, op := range []kv.Op{kv.Put{Key: numbered(500)}, op, op} {
		if got, want := now.do(t, op), old.do(t, op); got.Code != kv.CodeOK || !reflect.DeepEqual(got, want) {
			t.Fatalf("it gives %v, or another reply than in version 8", got.Code)
		}
	}
}

// Each value costs about 4,100 rows, although no answer has it.
func TestComparedValuesCountTowardsTheAllowance(t *testing.T) {
	v, key := &versioned{protocol: protocol.Newest}, numbered(0)
	v.do(t, kv.Put{Key: key, Value: make([]byte, 1<<20)})
	compare := []kv.Compare{{Interval: kv.Key(key), Target: kv.TargetValue, Relation: kv.Greater}}
	for count, want := range map[int]kv.Code{19: kv.CodeOK, 20: kv.CodeTooManyRows} {
		if code := v.do(t, kv.Txn{Compares: slices.Repeat(compare, count)}).Code; code != want {
			t.Errorf("%d compares give %v, want %v", count, code, want)
		}
	}
}

func TestOrderedPageOfChangesIsShort(t *testing.T) {
	for version, want := range map[int]int{protocol.V8: 1100, protocol.Newest: 1024} {
		v := &versioned{protocol: version}
		last := v.do(t, wideTxn(1100, 0)).Revision
		page := v.do(t, kv.Changes{From: kv.Position{Revision: last}, To: last}).Reply.(kv.ChangesReply)
		if len(page.Events) != want {
			t.Errorf("version %d gives %d events, want %d", version, len(page.Events), want)
		}
	}
}

// ExecuteAll sends such a Part in place of a range that is too long.
func TestFirstKeyBehindDeletedOnesFitsTheAllowance(t *testing.T) {
	k := newCounting(t, 210)
	for i := range 200 {
		k.do(t, kv.DeleteRange{Interval: kv.Key(wideKey(i))})
	}
	first := kv.Range{Interval: everything, Limit: 1, KeysOnly: true, NoCount: true, Part: true}
	if code := k.do(t, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("z")}, first}}).Code; code != kv.CodeOK {
		t.Errorf("it gives %v", code)
	}
}

func TestKeysOfALeaseComeInShortPagesBesideAPendingDelete(t *testing.T) {
	const keys, deleted = 4000, 2500
	v := &versioned{protocol: protocol.Newest}
	v.do(t, kv.Grant{ID: 1, TTL: 100})
	for i := range keys {
		v.do(t, kv.Put{Key: numbered(i), Lease: 1})
	}
	v.do(t, kv.DeleteRange{Interval: kv.Interval{Key: numbered(0), End: numbered(deleted)}})
	if code := v.do(t, kv.TimeToLive{ID: 1, Keys: true}).Code; code != kv.CodeAnswerTooLarge {
		t.Errorf("TimeToLive gives %v", code)
	}
	found, pages := 0, 0
	for op := (kv.LeaseKeys{ID: 1}); pages == 0 || len(op.From) > 0; pages++ {
		page := v.do(t, op).Reply.(kv.RangeReply)
		found, op.From = found+len(page.KVs), page.Rest
	}
	if found != keys-deleted || pages != 2 {
		t.Errorf("%d pages have %d keys", pages, found)
	}
}

func TestRefusedTransactionScansNoFurther(t *testing.T) {
	k := newCounting(t, 700)
	for _, op := range []kv.Op{kv.Range{Interval: everything, CountOnly: true}, kv.Range{Interval: everything, Descending: true, NoCount: true}} {
		k.scanned = 0
		reads := append([]kv.Op{kv.Range{Interval: everything, CountOnly: true}}, slices.Repeat([]kv.Op{op}, kv.MaxTxnOps-1)...)
		if code := k.do(t, kv.Txn{Then: reads}).Code; code != kv.CodeTooManyRows || k.scanned > 640 {
			t.Errorf("it gives %v after %d rows", code, k.scanned)
		}
	}
}

// inNested spreads operations over nested transactions of the longest ordinary length.
func inNested(count int, op func(i int) kv.Op) (txn kv.Txn) {
	for first := 0; first < count; first += kv.MaxTxnOps {
		var within kv.Txn
		for i := first; i < min(first+kv.MaxTxnOps, count); i++ {
			within.Then = append(within.Then, op(i))
		}
		txn.Then = append(txn.Then, within)
	}
	return txn
}

// A branch that writes cannot stop half way, so it must pay for these beforehand.
func TestSingleKeysOfAWritingBranchCountTowardsTheAllowance(t *testing.T) {
	for name, c := range map[string]struct {
		op         func(i int) kv.Op
		fits, over int
	}{
		"reads":           {func(i int) kv.Op { return kv.Range{Interval: kv.Key(numbered(i))} }, 2200, 2400},
		"reads of a past": {func(i int) kv.Op { return kv.Range{Interval: kv.Key(numbered(i)), Revision: 2} }, 2200, 3700},
		"new leased keys": {func(i int) kv.Op { return kv.Put{Key: numbered(10_000 + i), Lease: 1} }, 3100, 3300},
	} {
		v := &versioned{protocol: protocol.Newest}
		v.do(t, wideTxn(4000, 0))
		v.do(t, kv.Grant{ID: 1, TTL: 100})
		for _, count := range []int{c.over, c.fits} {
			txn := inNested(count, c.op)
			txn.Then = append(txn.Then, kv.Put{Key: []byte("z")})
			if code := v.do(t, txn).Code; (code == kv.CodeOK) != (count == c.fits) || code != kv.CodeOK && code != kv.CodeTooManyRows {
				t.Errorf("%d %s give %v", count, name, code)
			}
		}
	}
}

type loadCounting struct {
	versioned
	loaded int // bytes
}

func (l *loadCounting) Get(key []byte) ([]byte, bool) {
	value, ok := l.versioned.Get(key)
	l.loaded += len(value)
	return value, ok
}

func TestTransactionLoadsFewValuesThatDoNotFitItsAnswer(t *testing.T) {
	const size = kv.MaxPayload/2 - 1000
	large, small := kv.Range{Interval: kv.Key(numbered(0))}, kv.Range{Interval: kv.Key(numbered(1))}
	for _, last := range []kv.Op{small, kv.Put{Key: []byte("z")}} {
		l := &loadCounting{versioned: versioned{protocol: protocol.Newest}}
		l.do(t, kv.Put{Key: large.Key, Value: make([]byte, size)})
		l.do(t, kv.Put{Key: small.Key, Value: []byte("small")})
		txn := kv.Txn{Then: append(slices.Repeat([]kv.Op{large}, 100), small, last)}
		r, err := kv.DecodeResult(kv.Machine{}.Execute(l, machine.Call{Op: txn.Encode(), Protocol: protocol.Newest}))
		if err != nil || r.Code != kv.CodeOK || l.loaded > 6*size {
			t.Fatalf("it gives %v, %v after loading %d bytes", r.Code, err, l.loaded)
		}
		for i, reply := range r.Reply.(kv.TxnReply).Replies[:101] {
			got, fits := reply.(kv.RangeReply), i < 2 || i == 100
			if fits != (len(got.KVs) == 1) || got.More == fits || !fits && !slices.Equal(got.Next, large.Key) {
				t.Errorf("read %d has %d keys, and more from %q", i, len(got.KVs), got.Next)
			}
		}
	}
}

// Each key counts for 126 rows, and for 129 while its version must be read for its lease.
func TestKeysBesideAnEndedLeaseCountAsLoaded(t *testing.T) {
	const keys = 630
	k := newCounting(t, 0)
	k.do(t, kv.Grant{ID: 1, TTL: 100})
	k.do(t, kv.Grant{ID: 2, TTL: 100})
	for i := range keys {
		k.do(t, kv.Put{Key: wideKey(i), Lease: int64(1 + i%2)})
	}
	count := kv.Range{Interval: everything, CountOnly: true}
	if code := k.do(t, count).Code; code != kv.CodeOK {
		t.Fatalf("with both leases, a count gives %v", code)
	}
	k.do(t, kv.Revoke{ID: 1})
	if code := k.do(t, count).Code; code != kv.CodeTooManyRows {
		t.Errorf("after the end of one, it gives %v", code)
	}
	if left := k.countInParts(t, everything); left != keys/2 {
		t.Errorf("%d keys are left, want %d", left, keys/2)
	}
}

func TestVersion8ReturnsAFarValueThatFitsAfterManyThatDoNot(t *testing.T) {
	large, far := kv.Range{Interval: kv.Key(numbered(0))}, kv.Range{Interval: kv.Key(numbered(1))}
	for version, want := range map[int]int{protocol.V8: 1, protocol.Newest: 0} {
		v := &versioned{protocol: version}
		v.do(t, kv.Put{Key: large.Key, Value: make([]byte, kv.MaxPayload*2/5)})
		v.do(t, kv.Put{Key: far.Key, Value: make([]byte, 1000)})
		replies := v.do(t, kv.Txn{Then: append(slices.Repeat([]kv.Op{large}, 10), far)}).Reply.(kv.TxnReply).Replies
		if got := replies[10].(kv.RangeReply); len(got.KVs) != want || got.More != (want == 0) {
			t.Errorf("version %d returns %d keys, and more is %t", version, len(got.KVs), got.More)
		}
	}
}

// The part ends before the first key of the ended lease.
func TestEndedLeaseShortensNoPartOfVersion8(t *testing.T) {
	for version, shorter := range map[int]bool{protocol.V8: false, protocol.Newest: true} {
		k := newCounting(t, 0)
		k.protocol = version
		k.do(t, kv.Grant{ID: 1, TTL: 100})
		k.do(t, kv.Grant{ID: 2, TTL: 100})
		for i := range 630 {
			k.do(t, kv.Put{Key: wideKey(i), Lease: int64(1 + i/315)})
		}
		part := kv.Range{Interval: everything, CountOnly: true, Part: true}
		before := k.do(t, part).Reply.(kv.RangeReply).Count
		k.do(t, kv.Revoke{ID: 2})
		if after := k.do(t, part).Reply.(kv.RangeReply).Count; (after != before) != shorter {
			t.Errorf("version %d: a part has %d keys before the end of the lease, and %d after it", version, before, after)
		}
	}
}
