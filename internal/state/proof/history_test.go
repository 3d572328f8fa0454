package proof

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

// withHistory returns a replica whose key k has versions of several writers, in both trees and on both sides of a compaction.
func withHistory(t testing.TB) (r *replica, q *control.Query, want []byte) {
	r, k := newReplica(t, 0), []byte("k")
	r.protocol = protocol.Newest
	for i, op := range []kv.Op{kv.Put{Key: k}, kv.Put{Key: k, Value: make([]byte, 600)}, kv.Put{Key: []byte("j")}, kv.DeleteRange{Interval: kv.Key(k)},
		kv.Put{Key: k, Value: []byte("forged?")}, kv.Put{Key: []byte("l")}, kv.Compact{Revision: 4}, kv.Put{Key: k}} {
		call := query(op).Call(protocol.Newest)
		call.Principal, call.Time = auth.PublicKey{byte(1 + i)}, int64(1000*i)
		kv.Machine{}.Execute(r.rows(keyspace), call)
		r.checkpoint(i == 3)
	}
	q = query(kv.Versions{Key: k})
	want, _, _ = kv.Machine{}.Read(r.rows(keyspace), q.Call(protocol.Newest))
	if versions := must(kv.DecodeResult(want)).Reply.(kv.VersionsReply).Events; len(versions) != 4 {
		t.Fatalf("the key has the versions %+v", versions)
	}
	return r, q, want
}

func TestProofOfAHistoryNeedsEveryVersion(t *testing.T) {
	r, q, want := withHistory(t)
	p := r.prove(kv.Machine{}, q)
	if got, err := r.verify(p, q); err != nil || !bytes.Equal(got.Result, want) {
		t.Fatalf("the proof gives %x, %v", got.Result, err)
	}
	for i := range p.Values {
		forged := *p
		forged.Values = slices.Delete(slices.Clone(p.Values), i, i+1)
		if _, err := r.verify(&forged, q); err == nil {
			t.Errorf("I17: the proof holds without value %d", i)
		}
	}
	for i := range p.Spans {
		forged := *p
		forged.Spans = slices.Delete(slices.Clone(p.Spans), i, i+1)
		if _, err := r.verify(&forged, q); err == nil {
			t.Errorf("I17: the proof holds without span %d", i)
		}
	}
}

func FuzzProofOfAHistory(f *testing.F) {
	r, q, want := withHistory(f)
	raw := r.answer(kv.Machine{}, q).Body
	for at := 0; at < len(raw); at += 13 {
		f.Add(slices.Concat(raw[:at], []byte{raw[at] ^ byte(min(at, 1))}, raw[at+1:]))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, new(Proof)) })
		var p Proof
		if codec.Decode(raw, &p) != nil {
			return
		}
		if got, err := r.verify(&p, q); err == nil && !bytes.Equal(got.Result, want) {
			t.Errorf("believed %+v", got)
		}
	})
}
