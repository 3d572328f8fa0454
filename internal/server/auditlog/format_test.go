package auditlog

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

func operation(op kv.Op, reply kv.Reply) trail.Event {
	r := kv.Result{Reply: reply}
	if reply == nil {
		r.Code = kv.CodeDenied
	}
	return trail.Event{Op: op.Encode(), Result: r.Encode()}
}

func command(c directory.Command, refusal string) trail.Event {
	return trail.Event{Keyspace: pbft.ClusterKeyspace, Op: control.EncodeOp(0, &control.Submit{Proposal: directory.Proposal{Command: c}}),
		Result: codec.Encode(&control.Result{Refusal: refusal})}
}

func formatted(e trail.Event) []byte {
	f := formatter{keyValue: true}
	f.beginSlot(&trail.Slot{Seq: 7, Time: 1500}, 0)
	f.event(&e)
	return f.text
}

func requirePlainLines(t *testing.T, all []byte) {
	t.Helper()
	for line := range bytes.Lines(all) {
		if len(line) > maxLine || parse(line) == nil || bytes.IndexFunc(line, func(r rune) bool { return r < ' ' || r > '~' }) != len(line)-1 {
			t.Fatalf("a line of %d bytes is not plain JSON: %.300q", len(line), line)
		}
	}
}

var (
	secret   = []byte("secret")
	putA     = kv.Put{Key: []byte("a"), Value: secret}
	deleteB  = kv.DeleteRange{Interval: kv.Prefix([]byte("b"))}
	nested   = kv.Txn{Compares: []kv.Compare{kv.ValueIs([]byte("c"), secret)}, Then: []kv.Op{putA}, Else: []kv.Op{kv.Txn{Then: []kv.Op{deleteB}, Else: []kv.Op{putA}}}}
	examples = []struct {
		event trail.Event
		want  string
	}{
		{operation(kv.InShard{Op: kv.As{User: "ann", Salt: [16]byte{1}, Op: kv.Put{Key: []byte("a"), Value: secret, Lease: 255, PrevKV: true}}}, kv.PutReply{Prev: &kv.KV{Key: []byte("a"), Value: secret}}),
			`"user":"ann","kind":"put","key":"a","lease":"00000000000000ff","prev_kv":true,"outcome":"ok"`},
		{operation(nested, kv.TxnReply{Replies: []kv.Reply{kv.TxnReply{Succeeded: true, Replies: []kv.Reply{kv.DeleteReply{Deleted: 2}}}}}),
			`"kind":"txn","branch":"else","outcome":"ok","items":[{"kind":"compare","key":"c"},{"kind":"txn","branch":"then","in":"else"},{"kind":"delete","key":"b","range_end":"c","deleted":2,"in":"then","depth":1}]`},
		{operation(kv.Txn{Then: []kv.Op{putA}, Else: []kv.Op{putA}}, nil), `"kind":"txn","outcome":"denied","items":[{"kind":"put","key":"a","in":"then"},{"kind":"put","key":"a","in":"else"}]`},
		{operation(kv.Access{Do: kv.UserKey, User: "bob", Secret: kv.Secret{Key: [32]byte{1}, Salt: [16]byte{2}}}, kv.AccessReply{}), `"kind":"user-passwd","target":"bob","outcome":"ok"`},
		{operation(kv.Access{Do: kv.Login, User: "bob", Signature: [64]byte{1}}, kv.AccessReply{}), `"user":"bob","kind":"login","outcome":"ok"`},
		{operation(kv.TokenLogin{Key: [32]byte{1}, Signature: [64]byte{2}}, kv.AccessReply{Names: []string{"bob"}, Salt: [16]byte{3}}), `"user":"bob","kind":"login-token","outcome":"ok"`},
		{operation(kv.As{User: "bob", Op: kv.LoginChallenge{}}, kv.AccessReply{Salt: [16]byte{3}}), `"claimed_user":"bob","kind":"login-challenge","outcome":"ok"`},
		{operation(kv.SingleUseLogin{User: "bob"}, kv.AccessReply{}), `"claimed_user":"bob","kind":"login-check","outcome":"ok"`},
		{operation(kv.SingleUseLogin{Token: [32]byte{1}, Challenge: [16]byte{3}}, kv.AccessReply{Names: []string{"bob"}}), `"user":"bob","kind":"login-token","single_use":true,"outcome":"ok"`},
		{operation(kv.As{User: "bob", Op: kv.GetShard{}}, kv.ShardReply{}), `"claimed_user":"bob","kind":"shard-get","outcome":"ok"`},
		{operation(kv.TableLease{Op: kv.Revoke{ID: 1}}, nil), `"kind":"lease-revoke","lease":"0000000000000001","outcome":"denied"`},
		{operation(kv.Replay{Revision: 2, Events: []kv.Event{{KV: kv.KV{Key: []byte("a"), Value: secret, Create: 2, Mod: 2, Version: 1}}}}, kv.CompactReply{}), `"kind":"import","outcome":"ok","items":[{"kind":"put","key":"a"}]`},
		{operation(kv.Range{Interval: kv.Interval{Key: []byte("\n\x1b\u009b\u202e𝄞"), End: []byte{0xff}}}, nil), `"kind":"get","key":"\n\u001b\u009b\u202e\ud834\udd1e","range_end_hex":"ff","outcome":"denied"`},
		{trail.Event{Op: secret, Result: kv.Result{Code: kv.CodeMalformed}.Encode()}, `"kind":"unknown","outcome":"malformed"`},
		{trail.Event{Op: putA.Encode(), Refusal: trail.OverQuota}, `"kind":"put","key":"a","outcome":"over-quota"`},
		{command(&directory.Configure{Name: "a", Value: "b"}, "no\n"), `"kind":"command","command":"Set \"a\" to \"b\".","outcome":"refused","reason":"no\n"`},
		{trail.Event{Keyspace: pbft.ClusterKeyspace, Op: control.EncodeOp(0, &control.Restore{Keyspace: []byte("s"), Step: control.RestoreLoad, Page: secret}), Result: codec.Encode(&control.RestoreResult{Served: true})},
			`"kind":"restore","keyspace":"s","step":"load","outcome":"ok"`},
	}
)

// Other builds must write the same bytes, and none of them is a value or a credential.
func TestLines(t *testing.T) {
	for _, x := range examples {
		if got, want := string(formatted(x.event)), `{"time":"1970-01-01T00:00:01.500Z","group":0,"slot":7,"n":0,`+x.want+"}\n"; got != want {
			t.Errorf("got  %swant %s", got, want)
		}
	}
}

func TestEverythingHasAName(t *testing.T) {
	for i := range 256 {
		if known := kv.Code(i).Error() != kv.Code(255).Error(); known && codeNames[i] == "" {
			t.Errorf("code %d has no name", i)
		}
		if _, err := kv.DecodeOp(kv.Access{Do: kv.Verb(i)}.Encode()); err == nil && verbNames[i] == "" {
			t.Errorf("verb %d has no name", i)
		}
		for size := range 128 {
			raw := append([]byte{byte(i)}, make([]byte, size)...)
			if op, err := (kv.Machine{}).Inspect(raw); err == nil && parse(formatted(trail.Event{Op: raw})).Kind == "unknown" {
				t.Errorf("%T has no name", op)
			}
		}
	}
	for _, op := range control.Ops() {
		if op.Tag() != control.TagWitness && op.Tag() != control.TagNotify && clusterOpName(op) == clusterOpName(nil) {
			t.Errorf("%T has no name", op)
		}
	}
}

func TestLongListsContinue(t *testing.T) {
	var txn kv.Txn
	longest := make([]byte, kv.MaxKey+1)
	for i := range 2000 {
		txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, i)})
		if i%300 == 0 {
			txn.Then = append(txn.Then, kv.Range{Interval: kv.Interval{Key: longest, End: longest}})
		}
	}
	e := operation(txn, nil)
	all := formatted(e)
	requirePlainLines(t, all)
	if got := bytes.Count(all, []byte(`"key"`)); got != len(txn.Then) {
		t.Errorf("got %d keys of %d", got, len(txn.Then))
	}
	f := formatter{keyValue: true}
	f.beginLocal(&trail.Slot{}, true)
	f.event(&e)
	if r := parse(f.text); r == nil || !bytes.HasSuffix(f.text, []byte(`"truncated":true}`+"\n")) {
		t.Errorf("a refusal outside the order takes %d lines", bytes.Count(f.text, []byte("\n")))
	}
}

func FuzzKeys(f *testing.F) {
	for _, key := range []string{"a\r\nb", "\x1b[2J\x07\x7f\x00", "\u009b\u0085\u202e\u2066\u2028", "\xff", "\xed\xa0\x80", "\ufffd", "é𝄞", `\u0041"}`} {
		f.Add([]byte(key))
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		key = key[:min(len(key), kv.MaxKey)]
		var line []byte
		allocs.Check(t, len(key), allocs.Text, func() { line = formatted(operation(kv.Put{Key: key}, nil)) })
		requirePlainLines(t, line)
		var got struct {
			Key string
			Hex string `json:"key_hex"`
		}
		check(t, json.Unmarshal(line, &got))
		if got.Key != string(key) && got.Hex != hex.EncodeToString(key) {
			t.Fatalf("%q became %s", key, line)
		}
	})
}

func FuzzOperations(f *testing.F) {
	for _, x := range examples {
		f.Add(x.event.Op, x.event.Result)
	}
	for _, c := range directory.Commands() {
		f.Add(command(c, "").Op, []byte{})
	}
	f.Fuzz(func(t *testing.T, op, result []byte) {
		for _, keyspace := range [][]byte{nil, pbft.ClusterKeyspace} {
			var lines []byte
			allocs.Check(t, len(op)+len(result), allocs.Text, func() { lines = formatted(trail.Event{Keyspace: keyspace, Op: op, Result: result}) })
			requirePlainLines(t, lines)
		}
	})
}

// BenchmarkPut is the writer's work for one put, including the file.
func BenchmarkPut(b *testing.B) {
	o := options(b)
	w, e := newWriter(&o, newQueue(o.QueueBytes, o.Log), true), operation(kv.Put{Key: []byte(strings.Repeat("k", 35)), Value: make([]byte, 128)}, kv.PutReply{})
	defer w.output.close(true)
	e.Client[0], e.Keyspace, w.ahead = 1, []byte("default"), cursors{}
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		if i%128 == 0 {
			w.queue.addOrdered(entry{Slot: &trail.Slot{Seq: i / 128, Events: slices.Repeat([]trail.Event{e}, 128)}})
			w.drain()
		}
	}
}
