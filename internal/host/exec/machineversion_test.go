package exec

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestRecordEndsWithTheMachineVersion(t *testing.T) {
	g := Record{Seq: 1, protocol: protocol.V6}
	first := g.Encode()
	g.RaiseMachine(0x102)
	raw := g.Encode()
	if got, err := DecodeRecord(raw); err != nil || got != g || !bytes.Equal(raw, slices.Concat(first, []byte{0, 0, 1, 2})) {
		t.Errorf("%x decodes to %+v and %v", raw, got, err)
	}
	for name, raw := range map[string][]byte{
		"version 1 written out": slices.Concat(first, []byte{0, 0, 0, 1}),
		"no version":            slices.Concat(first, []byte{0, 0}),
		"under protocol 5":      (&Record{protocol: protocol.V5, machine: 2}).Encode(),
	} {
		if _, err := DecodeRecord(raw); !errors.Is(err, protocol.ErrOtherVersion) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
