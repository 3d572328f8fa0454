package kv

import (
	"testing"

	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// No way of wrapping a part may hide it from the pacing of parts.
func FuzzPartLinks(f *testing.F) {
	m := twophase.Manifest{Deadline: 1, Parts: []twophase.Member{{Keyspace: "a"}, {Keyspace: "b"}, {Keyspace: "c"}}}
	for _, op := range []Op{Prepare{Manifest: m.Encode()}, Prepare{Manifest: m.Encode(), Ticket: 1}, Prepare{}, Cancel{Manifest: m.Encode()}} {
		for _, op := range []Op{op, As{User: "u", Op: op}, As{User: "u", Salt: [16]byte{1}, Op: op}} {
			f.Add(op.Encode())
			f.Add(InShard{Op: op}.Encode())
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { Machine{}.PartLinks(nil, b) })
		got, want := Machine{}.PartLinks([]byte("a"), raw), 0
		op, err := Machine{}.Inspect(raw)
		part, _ := bare(op).(Prepare)
		if m, ok := twophase.DecodeManifest(part.Manifest); ok {
			want = m.Links("a")
		}
		if m, ok := twophase.DecodeManifest(part.Manifest); ok && (Machine{}).PartWidth(raw) != len(m.Parts) {
			t.Errorf("%+v has the width %d", op, Machine{}.PartWidth(raw))
		}
		if err == nil && got != want {
			t.Errorf("%+v has %d links; want %d", op, got, want)
		}
	})
}
