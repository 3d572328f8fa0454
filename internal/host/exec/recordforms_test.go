package exec

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestGroupRecordOfEveryVersionHasOneEncoding(t *testing.T) {
	for version := protocol.Oldest; version <= protocol.Newest; version++ {
		want := Record{Seq: 5, protocol: version}
		if got, err := DecodeRecord(want.Encode()); err != nil || got != want {
			t.Errorf("version %d decodes as %+v: %v", version, got, err)
		}
	}
	for stated := range byte(protocol.Oldest + 1) {
		raw := (&Record{protocol: protocol.V2}).Encode()
		raw[len(raw)-2] = stated
		if _, err := DecodeRecord(raw); !errors.Is(err, protocol.ErrOtherVersion) {
			t.Errorf("a record that states version %d: %v", stated, err)
		}
	}
}
