package kv_test

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const (
	tagCount = 14

	// A scan pays 126 rows for each key of this length, so 130 are too many to count at once, and 260 fill a step.
	wideKeyBytes = 8000
)

// highestAllowance lets a model with very long keys run its operations with few refusals.
var highestAllowance = machine.Limits{TxnOps: kv.TxnOpsCeiling}

// counting is a keyspace on which operations can wait, as on a replica.
type counting struct {
	versioned
	postponed bool
	client    byte
	now       int64
	scanned   int // version rows
}

func newCounting(t *testing.T, keys int) *counting {
	c := &counting{versioned: versioned{protocol: protocol.Newest}, now: 1}
	for i := range keys {
		c.do(t, kv.Put{Key: wideKey(i)})
	}
	return c
}

func (c *counting) Postpone() { c.postponed = true }

func (c *counting) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	c.versioned.Scan(lo, hi, func(key, value []byte) bool {
		if key[0] == tagVersion {
			c.scanned++
		}
		return yield(key, value)
	})
}

// try reports false if the operation has to wait.
func (c *counting) try(t *testing.T, op kv.Op) (kv.Result, bool) {
	t.Helper()
	c.postponed = false
	call := machine.Call{Op: op.Encode(), Time: c.now, Protocol: c.protocol, Limits: c.limits}
	call.Principal[0] = c.client
	r, err := kv.DecodeResult(kv.Machine{}.Execute(c, call))
	if err != nil {
		t.Fatal(err)
	}
	return r, !c.postponed
}

// settle runs the work that is due at once.
func (c *counting) settle() {
	for (kv.Machine{}).Due(c) == 1 {
		kv.Machine{}.Expire(c, c.now)
	}
}

func (c *counting) counts() int { return len(c.between([]byte{tagCount}, []byte{tagCount + 1})) }

func (c *counting) countInParts(t *testing.T, keys kv.Interval) (count int64) {
	for len(keys.Key) > 0 {
		part := c.do(t, kv.Range{Interval: keys, CountOnly: true, Part: true}).Reply.(kv.RangeReply)
		count, keys.Key = count+part.Count, part.Rest
	}
	return count
}

func wideKey(i int) []byte { return append(numbered(i), bytes.Repeat([]byte{'k'}, wideKeyBytes)...) }

func deleteBetween(from, to int) kv.DeleteRange {
	return kv.DeleteRange{Interval: kv.Interval{Key: numbered(from), End: numbered(to)}}
}

// contendedRanges draws operations on a few ranges that overlap in every way.
type contendedRanges struct{ *rand.Rand }

const contendedKeys = 600

func (g contendedRanges) longDelete() kv.DeleteRange {
	bounds := [][2]int{{0, 600}, {0, 300}, {300, 600}, {150, 450}, {100, 250}, {200, 600}}[g.IntN(6)]
	op := deleteBetween(bounds[0], bounds[1])
	op.PrevKV = g.IntN(4) == 0
	return op
}

func (g contendedRanges) ops(revision int64) []kv.Op {
	at, lease := g.IntN(contendedKeys), 1+g.Int64N(2)
	switch g.IntN(14) {
	case 0, 1, 2, 3:
		var fill kv.Txn
		leased := g.Int64N(3) * g.Int64N(2)
		for _, i := range g.Perm(contendedKeys)[:128] {
			fill.Then = append(fill.Then, kv.Put{Key: wideKey(i), Lease: leased})
		}
		return []kv.Op{fill}
	case 4, 5, 6:
		return []kv.Op{g.longDelete()}
	case 7:
		return []kv.Op{kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: kv.Key(wideKey(at))}, g.longDelete(), g.longDelete(), kv.Range{Interval: everything, CountOnly: true}}}}
	case 8:
		return []kv.Op{deleteBetween(at, at+g.IntN(120))}
	case 9:
		return []kv.Op{kv.Revoke{ID: lease}, kv.Grant{ID: lease, TTL: 60}}
	case 10:
		return []kv.Op{kv.Replay{Revision: revision + 1, Events: []kv.Event{{Deleted: true, KV: kv.KV{Key: wideKey(at), Mod: revision + 1}}}}}
	case 11:
		return []kv.Op{kv.Compact{Revision: revision}}
	}
	return []kv.Op{kv.Put{Key: wideKey(at)}, kv.DeleteRange{Interval: kv.Key(wideKey(g.IntN(contendedKeys)))}}
}

// Protocol version 1 deletes in one step, so it defines each answer. An operation that waits or is refused must have no effect.
func TestCountedDeletesLookImmediate(t *testing.T) {
	testenv.FullTier(t)
	late, refused := 0, 0
	for seed := range uint64(4) {
		g := contendedRanges{rand.New(rand.NewPCG(seed, 2))}
		direct, stepped := &versioned{protocol: 1}, newCounting(t, 0)
		stepped.limits = highestAllowance
		revision := int64(1)
		var waiting []kv.Op
		both := func(ops ...kv.Op) {
			for _, op := range ops {
				got, done := stepped.try(t, op)
				if !done {
					waiting = append(waiting, op)
					continue
				}
				if _, isTxn := op.(kv.Txn); isTxn && got.Code == kv.CodeTooManyRows {
					refused++
					continue
				}
				if revision = got.Revision; !reflect.DeepEqual(got, direct.do(t, op)) {
					t.Fatalf("seed %d, revision %d: %T is answered differently, with %v", seed, revision, op, got.Code)
				}
			}
		}
		repeat := func() {
			op, before := waiting[0], len(waiting)
			waiting = waiting[1:]
			both(op)
			late += before - len(waiting)
		}
		both(kv.Grant{ID: 1, TTL: 60}, kv.Grant{ID: 2, TTL: 60})
		for range 120 {
			both(g.ops(revision)...)
			if g.IntN(2) == 0 {
				stepped.step()
			}
			if len(waiting) > 0 && g.IntN(3) == 0 {
				repeat()
			}
		}
		for rounds := 0; len(waiting) > 0; rounds++ {
			if rounds > 1000 {
				t.Fatalf("seed %d: %d deletes wait for ever", seed, len(waiting))
			}
			stepped.settle()
			repeat()
		}
		both(kv.Range{Interval: everything, CountOnly: true})
	}
	if refused > 8 {
		t.Errorf("%d transactions were refused", refused)
	}
	if late < 40 {
		t.Errorf("only %d deletes have executed after a wait", late)
	}
}

func TestCountFinishesBesideWritersThatOutrunItsStep(t *testing.T) {
	const first, added = 1000, 300
	c, op, keys := newCounting(t, first), kv.DeleteRange{Interval: everything}, first
	for steps := 0; ; steps++ {
		if r, done := c.try(t, op); done {
			if got := r.Reply.(kv.DeleteReply).Deleted; got != int64(keys) || steps < 2 {
				t.Errorf("after %d steps, %d of %d keys are deleted", steps, got, keys)
			}
			return
		}
		if steps == 4 {
			t.Fatal("the count does not finish")
		}
		for range added {
			c.do(t, kv.Put{Key: wideKey(keys)})
			keys++
		}
		c.step()
	}
}

// The inner range takes several steps, between which its delete is repeated.
func TestRepeatedInnerDeleteDoesNotStarveAnOuterOne(t *testing.T) {
	const keys, from, to = 1000, 100, 900
	c, inner, outer := newCounting(t, keys), deleteBetween(from, to), kv.DeleteRange{Interval: everything}
	c.try(t, inner)
	c.settle()
	c.try(t, inner)
	for steps := 0; ; steps++ {
		want := c.countInParts(t, everything)
		if r, done := c.try(t, outer); done {
			if got := r.Reply.(kv.DeleteReply).Deleted; got != want {
				t.Errorf("%d of %d keys are deleted", got, want)
			}
			return
		}
		if steps == 7 {
			t.Fatal("the count does not finish")
		}
		c.do(t, kv.Put{Key: wideKey(from)})
		c.try(t, inner)
		c.step()
	}
}

func TestCountedDeleteWaitsAtTheLimitOfPendingOnes(t *testing.T) {
	const maxPending = 256
	c, op := newCounting(t, 200), kv.DeleteRange{Interval: everything}
	c.try(t, op)
	c.settle()
	for pending := range maxPending + 1 {
		c.do(t, kv.Put{Key: []byte("k")})
		if _, done := c.try(t, op); done != (pending < maxPending) {
			t.Fatalf("beside %d pending deletes, another is done: %t", pending, done)
		}
	}
	c.settle()
	if r, done := c.try(t, op); !done || r.Reply.(kv.DeleteReply).Deleted != 1 {
		t.Errorf("afterwards it is done: %t, with %+v", done, r.Reply)
	}
}

func TestRepeatedDeleteScansNothing(t *testing.T) {
	c, op := newCounting(t, 400), kv.DeleteRange{Interval: everything}
	c.try(t, op)
	c.settle()
	c.scanned = 0
	expect := func(op kv.DeleteRange, want int64) {
		t.Helper()
		if r, done := c.try(t, op); !done || r.Reply.(kv.DeleteReply).Deleted != want || c.scanned > 0 {
			t.Fatalf("done: %t, with %+v after %d rows; want %d keys", done, r.Reply, c.scanned, want)
		}
	}
	expect(op, 400)
	expect(op, 0)
	expect(kv.DeleteRange{Interval: everything, PrevKV: true}, 0)
	expect(deleteBetween(10, 390), 0)
	c.do(t, kv.Put{Key: wideKey(200)})
	expect(op, 1)
	if c.settle(); c.counts() > 0 {
		t.Errorf("%d counts outlive the tombstones", c.counts())
	}
}

func TestCountsAreBoundedAndExpire(t *testing.T) {
	c := newCounting(t, 200)
	begin := func(client byte, want int) {
		t.Helper()
		c.client = client
		for i := range 10 {
			if _, done := c.try(t, deleteBetween(0, 1000*int(client)+i)); done {
				t.Fatal("a delete does not wait")
			}
		}
		if c.counts() != want {
			t.Fatalf("client %d leaves %d counts, want %d", client, c.counts(), want)
		}
	}
	begin(1, 8)
	begin(2, 16)
	c.settle()
	begin(3, 16)
	if due := (kv.Machine{}).Due(c); due != 1+600_000 {
		t.Fatalf("a newcomer has taken the place of a count whose client may return: due at %d", due)
	}
	c.now += 3000
	begin(3, 16)
	if (kv.Machine{}).Due(c) != 1 {
		t.Fatal("abandoned counts keep a newcomer out")
	}
	c.settle()
	kv.Machine{}.Expire(c, c.now+600_000)
	if due := (kv.Machine{}).Due(c); due != 0 || c.counts() > 0 {
		t.Errorf("%d counts do not expire, and are due at %d", c.counts(), due)
	}
}

// Three clients want 24 counts at once, and a keyspace has 16.
func TestDeletesBeyondTheLimitOfCountsGetTheirTurn(t *testing.T) {
	const deletes, keysEach = 24, 135
	c, done := newCounting(t, deletes*keysEach), map[int]bool{}
	for round := 0; len(done) < deletes; round++ {
		if round > 2*deletes {
			t.Fatalf("only %d deletes have executed", len(done))
		}
		for i := range deletes {
			if c.client = byte(i % 3); done[i] {
				continue
			}
			if r, ok := c.try(t, deleteBetween(i*keysEach, (i+1)*keysEach)); ok {
				if done[i] = true; r.Reply.(kv.DeleteReply).Deleted != keysEach {
					t.Fatalf("delete %d is answered with %+v", i, r.Reply)
				}
			}
		}
		if round == 0 && (c.counts() != 16 || len(done) > 0) {
			t.Fatalf("there are %d counts, and %d deletes did not wait", c.counts(), len(done))
		}
		c.step()
	}
}

func TestCountsStayOutOfSplitsAndRestores(t *testing.T) {
	c, restored := newCounting(t, 200), newCounting(t, 0)
	c.try(t, kv.DeleteRange{Interval: everything})
	row := c.between([]byte{tagCount}, []byte{tagCount + 1})[0]
	if (kv.Machine{}).RestoreRow(restored, row.key, row.value); restored.counts() > 0 {
		t.Error("a restore keeps a count, whose time is of another clock")
	}
	kv.SetHeader(c, &shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}})
	if s, ok := (kv.Machine{}).Shard(c); !ok || s.Assign(row.key, row.value).To != machine.NoNode {
		t.Error("the children of a shard inherit its count")
	}
}

// The log does not say whether a long delete has executed or waited, so its keys are kept and listed.
func TestRecoveryDoubtsALongDelete(t *testing.T) {
	const keys = 200
	whole := newMendRows()
	whole.do(kv.Put{Key: []byte("lost")}, 1)
	for i := range keys {
		whole.do(kv.Put{Key: wideKey(i)}, 1)
	}
	rows, mended := whole.without(nil, 1, func(key []byte) bool { return bytes.Contains(key, []byte("lost")) })
	rows.repeat(mended, kv.DeleteRange{Interval: everything}, 1)
	kept := 0
	for _, item := range mended.Finish(rows) {
		if item.Kind == loss.Key && item.Kept {
			kept++
		}
	}
	if kept != keys {
		t.Errorf("%d of %d keys are kept and listed", kept, keys)
	}
}

func TestRecoveryDiscardsACountOfLostKeys(t *testing.T) {
	c := newCounting(t, 200)
	c.do(t, kv.Put{Key: []byte("lost")})
	c.try(t, kv.DeleteRange{Interval: everything})
	c.settle()
	rows, _ := mendRows{c}.without(nil, 1, func(key []byte) bool { return bytes.Contains(key, []byte("lost")) })
	if _, _, kept := rows.First([]byte{tagCount}, 8); kept {
		t.Error("the count still includes a lost key")
	}
}

func TestRepeatedDeleteRunsAtTheLimitOfItsClientsCounts(t *testing.T) {
	c, repeated := newCounting(t, 400), deleteBetween(0, 200)
	c.try(t, repeated)
	c.settle()
	c.try(t, repeated)
	for i := range 8 {
		c.try(t, deleteBetween(200, 1000+i))
	}
	if _, done := c.try(t, repeated); !done || c.counts() != 9 {
		t.Errorf("with %d counts, the delete is done: %t", c.counts(), done)
	}
}
