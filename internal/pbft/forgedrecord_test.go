package pbft

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Recovery reads the logs of other replicas, which may put any message into a record.
func TestBatchRecordHasOnlyABatchAndItsRequests(t *testing.T) {
	w := newWorld(4)
	records := w.records()
	record := records[slices.IndexFunc(records, func(r []byte) bool { return r[0] == recBatch })]
	logged := func(k message.Kind) []byte {
		var b wire.Writer
		b.Bytes(goldenFrames()[k-1].Raw())
		return b.B
	}
	for _, replaced := range []message.Kind{message.KindBatch, message.KindRequest} {
		s := Restore{Config: w.cfg}
		if err := s.Record(bytes.Replace(record, logged(replaced), logged(message.KindPrepare), 1)); !errors.Is(err, ErrRecord) || len(s.batches) > 0 {
			t.Errorf("a prepare in place of a %v: got %v and %d batches", replaced, err, len(s.batches))
		}
	}
}
