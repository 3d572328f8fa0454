package client

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
)

// evidenceOf decodes the proof in a receipt.
func evidenceOf(t *testing.T, text []byte, evidence codec.Value) (file receiptEnvelope) {
	t.Helper()
	if err := errors.Join(json.Unmarshal(text, &file), codec.Decode(file.Proof, evidence)); err != nil {
		t.Fatal(err)
	}
	return file
}

// withEvidence returns a receipt with another proof.
func withEvidence(text []byte, file receiptEnvelope, evidence codec.Value) []byte {
	encode := base64.StdEncoding.AppendEncode
	return bytes.Replace(text, encode(nil, file.Proof), encode(nil, codec.Encode(evidence)), 1)
}

func expectInvalidReceipt(t *testing.T, g *Genesis, text []byte, want string) {
	t.Helper()
	if r, err := VerifyReceipt(g, text, nil); r != nil || !errors.Is(err, ErrInvalidReceipt) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestForgedReceiptIsInvalid(t *testing.T) {
	g := groupWithOneKey(t)
	_, _, v, err := g.connect(clientKey, "").GetVerified(t.Context(), []byte("k"), withReceipt)
	g.must(err)
	_, err = VerifyReceipt(g.genesis, v.Receipt, nil)
	g.must(err)
	replaced := func(old, new string) []byte { return bytes.Replace(v.Receipt, []byte(old), []byte(new), 1) }
	edited := func(edit func(*proof.Receipt)) []byte {
		var e proof.Receipt
		file := evidenceOf(t, v.Receipt, &e)
		e.Pages[0].Proof.Values = slices.Clone(e.Pages[0].Proof.Values)
		edit(&e)
		return withEvidence(v.Receipt, file, &e)
	}
	for _, x := range []struct {
		want string
		text []byte
	}{
		{"exceeds 32 MiB", append(bytes.Repeat([]byte{' '}, MaxReceipt), v.Receipt...)},
		{"not a receipt in JSON", v.Receipt[1:]},
		{"its format is", replaced(receiptFormat, "tagma receipt 9")},
		{"states more than its proof shows", replaced(`"kvs"`, `"kvs": [], "kvs"`)},
		{`"kvs" differs`, replaced("true value", "fake value")},
		{"a page that the read does not use", edited(func(e *proof.Receipt) { e.Pages = append(e.Pages, e.Pages[0]) })},
		{"not a range", edited(func(e *proof.Receipt) { e.Query.Op = kv.Put{Key: []byte("k")}.Encode() })},
		{"names a reader", edited(func(e *proof.Receipt) { e.Query.Principal[0]++ })},
		{"names a reader", edited(func(e *proof.Receipt) { e.Query.Delegate = true })},
		{"names a reader or limits", edited(func(e *proof.Receipt) { e.Query.Limits.TxnOps = 7 })},
		{"lacks a row or value", edited(func(e *proof.Receipt) { e.Pages[0].Proof.Values = nil })},
	} {
		expectInvalidReceipt(t, g.genesis, x.text, x.want)
	}
	expectInvalidReceipt(t, testGenesis(4), v.Receipt, "another genesis")
	_, err = VerifyReceiptWith(g.genesis, v.Receipt, ReceiptOptions{Anchor: &TrustAnchor{Cluster: hex.EncodeToString(g.epoch.Config.Cluster[:])}})
	expectError(t, "an anchor without members", err, "the trust anchor is invalid")
	expectError(t, "a document that is no object", sameDocument([]byte("[]"), []byte("{}")), "cannot unmarshal array")
}

func TestReceiptWithoutItsLastPageIsInvalid(t *testing.T) {
	g, ctx := newScriptedGroup(t), t.Context()
	for _, key := range []string{"a", "b", "c"} {
		_, _, err := g.client(firstKey, unlimited).Put(ctx, kv.Put{Key: []byte(key), Value: make([]byte, 600<<10)})
		g.must(err)
	}
	g.prove = g.checkpoint()
	r, op := g.connect(clientKey, "").newVerifiedRead(kv.Machine{}, withReceipt), kv.Range{Interval: allKeys}
	r.paged = true
	expectError(t, "the read", pageReader(r.page).pages(ctx, op, 0, func(kv.RangeReply, int64) error { return errFound }), errFound.Error())
	_, err := r.receipt.encode(g.genesis, kv.Machine{}, op.Encode(), true)
	expectError(t, "the first page alone", err, "a page is missing")
}

// Otherwise any table that lacks a key could prove that another lacks it.
func TestReceiptWithTheShardOfAnotherTableIsInvalid(t *testing.T) {
	g, ctx, names := newScriptedGroup(t), t.Context(), []string{"t", "u"}
	for _, name := range names {
		_, err := g.client(firstKey, unlimited).CreateTable(ctx, name, TableOptions{TableLayout: TableLayout{Shards: 1}})
		g.must(err)
	}
	g.prove = g.checkpoint()
	c := g.connect(clientKey, "")
	var text []byte
	var file receiptEnvelope
	var evidence [2]tableEvidence
	for i, name := range names {
		table, err := c.Table(ctx, name)
		g.must(err)
		_, _, v, err := table.route([]byte("k")).GetVerified(ctx, []byte("k"), withReceipt)
		g.must(err)
		text, file = v.Receipt, evidenceOf(t, v.Receipt, &evidence[i])
	}
	evidence[0].descriptor = evidence[1].descriptor
	expectInvalidReceipt(t, g.genesis, withEvidence(text, file, &evidence[0]), "does not belong to the table")
}

func TestNoReceiptIsWrittenThatIsTooLargeToVerify(t *testing.T) {
	if text, err := new(Receipt).file(make([]byte, MaxReceipt/4*3)); text != nil || !errors.Is(err, errReceiptTooLarge) {
		t.Errorf("got %d bytes and %v", len(text), err)
	}
}
