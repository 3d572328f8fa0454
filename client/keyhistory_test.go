package client

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

func TestForgedReceiptOfAHistoryIsInvalid(t *testing.T) {
	g, ctx, key := newScriptedGroup(t), t.Context(), []byte("k")
	var early func(int, *control.Query) *control.Proof
	for i := range 4 { // each has a page of its own
		_, _, err := g.client(firstKey, unlimited).Put(ctx, kv.Put{Key: key, Value: bytes.Repeat([]byte{'a' + byte(i)}, 70<<10)})
		g.must(err)
		if i == 1 {
			early = g.checkpoint()
		}
	}
	g.prove = g.checkpoint()
	read, v, err := g.connect(clientKey, "").KeyHistoryVerified(ctx, key, withReceipt)
	g.must(err)
	r, err := VerifyReceipt(g.genesis, v.Receipt, nil)
	g.must(err)
	if h := r.History; len(read.Versions) != 4 || len(h.Versions) != 4 || h.CompleteFrom != 1 || h.Revision != 5 || h.Versions[3].Writer == nil {
		t.Fatalf("the receipt proves %d versions from revision %d to %d", len(h.Versions), h.CompleteFrom, h.Revision)
	}
	replaced := func(old, new string) []byte { return bytes.Replace(v.Receipt, []byte(old), []byte(new), 1) }
	edited := func(edit func(*proof.Receipt)) []byte {
		var e proof.Receipt
		file := evidenceOf(t, v.Receipt, &e)
		edit(&e)
		return withEvidence(v.Receipt, file, &e)
	}
	// The earlier checkpoint lacks the version of revision 4, and would go on with that of 3.
	second := control.Query{Keyspace: []byte(r.Keyspace), Op: kv.Versions{Key: key, From: kv.Position{Revision: 4}}.Encode(), Receipt: true}
	fromEarlier := func(e *proof.Receipt) {
		e.Pages = append(e.Pages[:1:1], proof.Page{}, e.Pages[3])
		g.must(codec.Decode(early(0, &second).Body, &e.Pages[1].Proof))
	}
	for _, x := range []struct {
		want string
		text []byte
	}{
		{`"history" differs`, replaced(`"cause": "client"`, `"cause": "ttl"`)},
		{`"history" differs`, replaced(`"complete_from_revision": 1`, `"complete_from_revision": 2`)},
		{"states more", replaced(`"cause"`, `"user": "ann", "cause"`)},
		{"a page is missing", edited(func(e *proof.Receipt) { e.Pages = e.Pages[:3] })},
		{"lacks a row or value", edited(func(e *proof.Receipt) { e.Pages = append(e.Pages[:1:1], e.Pages[2:]...) })},
		{"whole history", edited(func(e *proof.Receipt) { e.Query.Op = second.Op })},
		{"whole history", edited(func(e *proof.Receipt) { e.Query.Op = kv.Versions{Key: key, Revision: 3}.Encode() })},
		{refusedBy(kv.CodeFutureRevision).Error(), edited(fromEarlier)},
	} {
		expectInvalidReceipt(t, g.genesis, x.text, x.want)
	}
}

func TestPagesOfAHistoryJoin(t *testing.T) {
	first := kv.VersionsReply{Next: kv.Position{Revision: 7}, CompleteFrom: 5, Generation: 2}
	for name, x := range map[string]struct {
		second kv.VersionsReply
		from   int64
		err    error
	}{
		"unchanged":           {kv.VersionsReply{CompleteFrom: 5, Generation: 2}, 5, nil},
		"from an older state": {kv.VersionsReply{CompleteFrom: 3, Generation: 2}, 5, nil},
		"compacted":           {kv.VersionsReply{CompleteFrom: 6, Generation: 2}, 6, nil},
		"compacted beyond it": {kv.VersionsReply{CompleteFrom: 30, Generation: 2}, 8, nil},
		"restored in between": {kv.VersionsReply{CompleteFrom: 5, Generation: 40}, 0, ErrHistoryReplaced},
	} {
		read := func(_ context.Context, op kv.Versions) (kv.VersionsReply, int64, error) {
			if op.From == first.Next {
				return x.second, 50, nil
			}
			return first, 9, nil
		}
		h, err := versionReader(read).all(t.Context(), []byte("k"))
		if !errors.Is(err, x.err) || h.CompleteFrom != x.from || err == nil && h.Revision != 9 {
			t.Errorf("%s: got %+v, %v", name, h, err)
		}
	}
}

func FuzzHistoryCursor(f *testing.F) {
	f.Add((&historyPosition{kv.Position{Revision: 7, Sub: 1}, 9, 5, 2}).cursor())
	f.Add((&historyPosition{next: kv.Position{Revision: -1}}).cursor())
	f.Fuzz(func(t *testing.T, cursor string) {
		allocs.Decoder(t, allocs.Default, cursor, func(text string) { decodeHistoryPosition(text) })
		if p, ok := decodeHistoryPosition(cursor); ok && p.cursor() != cursor {
			t.Errorf("%q is read as %+v", cursor, p)
		}
	})
}

// With Range.Before, a read at revision 2 finds the tombstone of revision 3.
func TestReceiptCannotHideAKeyBehindATime(t *testing.T) {
	g, ctx, key := newScriptedGroup(t), t.Context(), []byte("k")
	for _, op := range []kv.Op{kv.Put{Key: key}, kv.DeleteRange{Interval: kv.Key(key)}} {
		_, err := g.client(firstKey, unlimited).Execute(ctx, op)
		g.must(err)
	}
	g.prove = g.checkpoint()
	c, op := g.connect(clientKey, ""), kv.Range{Interval: kv.Key(key), Revision: 2, Before: 1 << 40}
	ignore := func(kv.RangeReply, int64) error { return nil }
	if _, err := c.PagesVerified(ctx, op, withReceipt, ignore); !errors.Is(err, errReceiptReveals) {
		t.Errorf("the read gives %v", err)
	}
	if _, _, err := c.ReadVerified(ctx, kv.Machine{}, op.Encode(), withReceipt); !errors.Is(err, errReceiptReveals) {
		t.Errorf("as an encoded operation, it gives %v", err)
	}
	r := c.newVerifiedRead(kv.Machine{}, withReceipt)
	r.paged = true
	g.must(pageReader(r.page).pages(ctx, op, 0, ignore))
	if text, err := r.pagedReceipt(ctx, op); err == nil || !strings.Contains(err.Error(), "read at a time") {
		t.Errorf("the verifier accepts %.600s (%v)", text, err)
	}
}
