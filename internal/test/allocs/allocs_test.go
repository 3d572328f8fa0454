package allocs

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"testing"
)

type verdict struct {
	testing.TB
	failed bool
}

// Fatalf implements testing.TB.
func (v *verdict) Fatalf(string, ...any) { v.failed = true }

var kept []byte

func TestDecoderFindsWhatAHarmlessSeedHides(t *testing.T) {
	const list = "\x00\x00\x00\x01x"
	count := func(raw []byte) int { return min(int(binary.BigEndian.Uint32(raw)), 1<<20) }
	for name, c := range map[string]struct {
		seed   string
		decode func([]byte)
		fails  bool
	}{
		"a copy":            {list, func(raw []byte) { kept = bytes.Clone(raw) }, false},
		"a believed length": {list, func(raw []byte) { kept = make([]byte, count(raw)) }, true},
		"large elements":    {list, func(raw []byte) { kept = make([]byte, 200*min(count(raw), len(raw))) }, true},
		"a JSON list":       {`[{}]`, func(raw []byte) { _ = json.Unmarshal(raw, new([]struct{ A [100]byte })) }, true},
	} {
		v := &verdict{TB: t}
		if Decoder(v, Default, []byte(c.seed), c.decode); v.failed != c.fails {
			t.Errorf("%s: failed is %t, want %t", name, v.failed, c.fails)
		}
	}
}
