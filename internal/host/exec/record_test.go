package exec

import (
	"bytes"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestGroupRecordOfAnotherVersionIsRefused(t *testing.T) {
	for name, record := range map[string][]byte{
		"a later version":           (&Record{protocol: protocol.Newest + 1}).Encode(),
		"a build without one field": (&Record{}).Encode()[8:],
	} {
		if _, err := DecodeRecord(record); !errors.Is(err, protocol.ErrOtherVersion) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Builds of protocol 2 accept no bytes after their own, so they refuse this record.
func TestGroupRecordShowsAStartedUpgrade(t *testing.T) {
	before := Record{protocol: protocol.V2, Summary: directory.Summary{Served: wire.Digest{1}}}
	during := before
	during.preparing = protocol.V3
	if tail, ok := bytes.CutPrefix(during.Encode(), before.Encode()); !ok || len(tail) == 0 {
		t.Error("an older build would accept the state of a group that has started an upgrade")
	}
	if got, err := DecodeRecord(during.Encode()); err != nil || got != during {
		t.Errorf("the record decodes as %+v, %v", got, err)
	}
}

func TestLaterRecordWithASummaryIsRefused(t *testing.T) {
	x := newTable(t, 0, 0)
	later := x.state.Record
	later.protocol = protocol.Newest + 1
	if _, err := DecodeRecord(later.Encode()); !errors.Is(err, protocol.ErrOtherVersion) || later.Summary == (Record{}).Summary {
		t.Errorf("a record with the summary %+v gives %v", later.Summary, err)
	}
}
