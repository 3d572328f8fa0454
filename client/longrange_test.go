package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// A model has no indexed reads, so it answers like replicas that have to order a read.
// One operation has the rows for 634 of these keys.
const longKeys = 700

func longKey(i int) []byte {
	return append(fmt.Appendf(nil, "k%04d", i), bytes.Repeat([]byte{'-'}, 8000)...)
}

var longRange = kv.Prefix([]byte("k"))

// withLongKeys returns a client of a keyspace with longKeys. Version 8 does not refuse to read them at once.
func withLongKeys(t *testing.T, version int) *Client {
	m := newModel(t, version)
	c := m.client(firstKey, 1<<30)
	for i := range longKeys {
		_, _, err := c.Put(t.Context(), kv.Put{Key: longKey(i * 3 % longKeys), Value: []byte{byte(i)}})
		m.must(err)
	}
	return c
}

func TestRangeBeyondTheAllowanceIsReadInParts(t *testing.T) {
	now, old := withLongKeys(t, protocol.Newest), withLongKeys(t, protocol.V8)
	for _, op := range []kv.Range{
		{CountOnly: true},
		{Limit: 3},
		{Limit: 3, Revision: longKeys},
		{Limit: 2, Descending: true, KeysOnly: true},
		{Limit: 5, SortBy: kv.TargetValue},
		{MinMod: longKeys - 3, NoCount: true},
	} {
		op.Interval = longRange
		want, revision, err := old.Range(t.Context(), op)
		if err != nil {
			t.Fatal(err)
		}
		got, at, err := now.Range(t.Context(), op)
		stale, _, staleErr := now.RangeStale(t.Context(), op, time.Nanosecond)
		if err = errors.Join(err, staleErr); err != nil || at != revision || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(stale, want) {
			t.Errorf("%+v finds %d of %d keys at revision %d, want %d of %d: %v", op, len(got.KVs), got.Count, at, len(want.KVs), want.Count, err)
		}
	}
	all, _, err := now.Range(t.Context(), kv.Range{Interval: longRange})
	if n := len(all.KVs); err != nil || all.Count != longKeys || n < 200 || n > kv.MaxPayload/8000 || !all.More || !bytes.Equal(all.Next, longKey(n)) {
		t.Errorf("without a limit, it finds %d of %d keys: %v", n, all.Count, err)
	}
}

func TestExecuteAllReadsRangesBeyondTheAllowanceAfterwards(t *testing.T) {
	count, first := kv.Range{Interval: longRange, CountOnly: true}, kv.Range{Interval: longRange, Limit: 2, SortBy: kv.TargetMod}
	op := kv.Txn{Then: []kv.Op{count, first, kv.Put{Key: longKey(0), PrevKV: true}, kv.DeleteRange{Interval: kv.Key(longKey(3))},
		kv.Txn{Then: []kv.Op{count, first}}, kv.Range{Interval: kv.Key(longKey(0))}}}
	now := withLongKeys(t, protocol.Newest)
	if _, _, err := now.Txn(t.Context(), op); !errors.Is(err, kv.CodeTooManyRows) || Unknown(err) {
		t.Errorf("Txn gives %v", err)
	}
	want, err := withLongKeys(t, protocol.V8).Execute(t.Context(), op)
	if err != nil {
		t.Fatal(err)
	}
	got, err := now.ExecuteAll(t.Context(), op, nil)
	if err != nil {
		t.Fatal(err)
	}
	var forgetNext func(kv.Reply) kv.Reply // which ExecuteAll does not report
	forgetNext = func(reply kv.Reply) kv.Reply {
		switch r := reply.(type) {
		case kv.RangeReply:
			r.Next = nil
			return r
		case kv.TxnReply:
			for i := range r.Replies {
				r.Replies[i] = forgetNext(r.Replies[i])
			}
		}
		return reply
	}
	if forgetNext(want.Reply); !bytes.Equal(got.Encode(), want.Encode()) {
		t.Errorf("it answers %.40q, want %.40q", got.Reply, want.Reply)
	}
}

func TestPageOfATableBeyondTheAllowanceIsReadInParts(t *testing.T) {
	m := newModel(t, protocol.Newest)
	table := m.create(TableOptions{TableLayout: TableLayout{Shards: 2}})
	for i := range 2 * longKeys {
		_, _, err := table.Put(t.Context(), kv.Put{Key: longKey(i)})
		m.must(err)
	}
	read := 0
	for rest, cursor := longRange, ""; len(rest.Key) > 0; {
		page, err := table.Page(t.Context(), kv.Range{Interval: rest, Limit: 200}, cursor)
		if m.must(err); len(page.KVs) == 0 || !bytes.Equal(page.KVs[0].Key, longKey(read)) || page.Count != int64(2*longKeys-read) {
			t.Fatalf("the page after %d keys has %d of %d", read, len(page.KVs), page.Count)
		}
		read, rest.Key, cursor = read+len(page.KVs), page.Next, page.Cursor
	}
	if read != 2*longKeys {
		t.Errorf("the pages have %d keys", read)
	}
}

// Few pairs fit an answer, but many deleted keys lie between them.
func TestExecuteAllReadsPreviousPairsBeyondTheAllowanceAfterwards(t *testing.T) {
	const deleted = 560
	c := withLongKeys(t, protocol.Newest)
	for i := range longKeys {
		if i%5 > 0 {
			if _, _, err := c.Delete(t.Context(), kv.DeleteRange{Interval: kv.Key(longKey(i))}); err != nil {
				t.Fatal(err)
			}
		}
	}
	op := kv.DeleteRange{Interval: longRange, PrevKV: true}
	if _, err := c.Execute(t.Context(), op); !errors.Is(err, kv.CodeTooManyRows) {
		t.Fatalf("Execute gives %v", err)
	}
	reply, _, err := replyOf[kv.DeleteReply](c.ExecuteAll(t.Context(), op, nil))
	if err != nil || reply.Deleted != longKeys-deleted || len(reply.Prev) != longKeys-deleted {
		t.Errorf("it deletes %d keys and returns %d: %v", reply.Deleted, len(reply.Prev), err)
	}
}

func TestLockWithManyWaitersIsFoundAgain(t *testing.T) {
	m := newModel(t, protocol.Newest)
	c, name := m.client(firstKey, 1<<30), string(longKey(0))
	_, err := c.Execute(t.Context(), kv.Grant{ID: 1, TTL: 100})
	m.must(err)
	for lease := range longKeys {
		_, _, err := c.Put(t.Context(), kv.Put{Key: fmt.Appendf(nil, "%s/%x", name, lease+1)})
		m.must(err)
	}
	if held, err := c.Lock(t.Context(), name, 1, nil, nil); err != nil || held.Created != 2 {
		t.Errorf("the lock is held since %d: %v", held.Created, err)
	}
}

// Each part has about 130 keys, and an answer has room for about 260.
func TestPagesInAnotherOrderEqualTheSortedRange(t *testing.T) {
	for _, version := range []int{protocol.V8, protocol.Newest} {
		c := withLongKeys(t, version)
		var all []kv.KV
		err := c.Pages(t.Context(), kv.Range{Interval: longRange}, func(page kv.RangeReply, _ int64) error {
			all = append(all, page.KVs...)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, op := range []kv.Range{
			{SortBy: kv.TargetMod, Descending: true, Limit: 10},
			{SortBy: kv.TargetValue, Limit: 7, KeysOnly: true},
			{SortBy: kv.TargetCreate, Limit: 3, MinMod: longKeys - 1, NoCount: true},
			{SortBy: kv.TargetVersion, Limit: longKeys},
			{SortBy: kv.TargetMod, Limit: math.MaxInt64},
		} {
			op.Interval = longRange
			want := op.Arrange(slices.DeleteFunc(slices.Clone(all), func(p kv.KV) bool { return op.Excludes(p.Create, p.Mod) }))
			var got []kv.RangeReply
			err := c.Pages(t.Context(), op, func(page kv.RangeReply, _ int64) error {
				got = append(got, page)
				return nil
			})
			if err != nil || len(got) != 1 || !reflect.DeepEqual(got[0].KVs, want.KVs) || got[0].More != want.More || !op.NoCount && got[0].Count != longKeys {
				t.Errorf("version %d, sorted by %v with the limit %d: %d pages, or wrong pairs: %v", version, op.SortBy, op.Limit, len(got), err)
			}
		}
	}
}

func TestSortedRangeWithALimitReadsFewPairs(t *testing.T) {
	c, pairs := withLongKeys(t, protocol.Newest), 0
	read := pageReader(func(ctx context.Context, op kv.Range, exact, long bool) (kv.RangeReply, int64, error) {
		reply, revision, err := (&pager{c: c}).readRange(ctx, op, exact, long)
		pairs += len(reply.KVs)
		return reply, revision, err
	})
	op := kv.Range{Interval: longRange, SortBy: kv.TargetMod, Limit: 2}
	err := read.pagesOr(t.Context(), op, 0, func(kv.RangeReply, int64) error { return nil }, read.limitedOrSorted)
	if err != nil || pairs == 0 || pairs > longKeys/10 {
		t.Errorf("%d of %d pairs were read: %v", pairs, longKeys, err)
	}
}

// The values of one part exceed an answer, so that part and those after it are read whole.
func TestSortedRangeWithALimitBeyondOneAnswer(t *testing.T) {
	const keys, limit = 12, 8
	m := newModel(t, protocol.Newest)
	c := m.client(firstKey, 1<<30)
	for i := range keys {
		_, _, err := c.Put(t.Context(), kv.Put{Key: longKey(i), Value: make([]byte, kv.MaxPayload/4)})
		m.must(err)
	}
	op := kv.Range{Interval: longRange, SortBy: kv.TargetMod, Descending: true, Limit: limit}
	m.must(c.Pages(t.Context(), op, func(page kv.RangeReply, _ int64) error {
		if len(page.KVs) != limit || !page.More || page.Count != keys || !bytes.Equal(page.KVs[limit-1].Key, longKey(keys-limit)) {
			t.Errorf("it has %d of %d keys, and more is %t", len(page.KVs), page.Count, page.More)
		}
		return nil
	}))
}
