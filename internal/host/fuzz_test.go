package host

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

// records are what a host writes for its next start, and sends for a state: how
// it reads each, and writes it again.
var records = []struct {
	sample []byte
	again  func(b []byte) ([]byte, error)
}{
	{(&exec.Record{Seq: 9, Time: 8, History: wire.Digest{7}, Next: wire.Digest{6}, Partial: true}).Encode(), func(b []byte) ([]byte, error) {
		g, err := exec.DecodeRecord(b)
		return g.Encode(), err
	}},
	{flushedMark(7), func(b []byte) ([]byte, error) {
		seq, ok := flushMark(b)
		if !ok {
			return nil, wire.ErrMalformed
		}
		return flushedMark(seq), nil
	}},
	{sampleEpoch().record(), func(b []byte) ([]byte, error) {
		e, ok, err := readEpoch(sampleEpoch().cfg, b)
		if err != nil || !ok {
			return nil, wire.ErrMalformed
		}
		return e.record(), nil
	}},
}

func sampleEpoch() *epoch {
	conf := &placement.Configuration{Epoch: 2, Nodes: []placement.Node{{Key: seeded(1).Public(), Address: "a:1"}}}
	return &epoch{cfg: &message.Config{Group: 1, Epoch: 2}, conf: conf, closing: message.NewClosing(conf.Encode(), &message.Stable{})}
}

// FuzzRecords: what decodes encodes to the same bytes.
func FuzzRecords(f *testing.F) {
	for i, x := range records {
		for cut := range x.sample {
			f.Add(i, x.sample[:cut])
		}
		f.Add(i, x.sample)
	}
	f.Fuzz(func(t *testing.T, which int, b []byte) {
		allocs.Decoder(t, allocs.Default, b, func(b []byte) { _, _ = records[uint(which)%uint(len(records))].again(b) })
		mutation.Around(t, b, func(b []byte) {
			x := records[uint(which)%uint(len(records))]
			if again, err := x.again(b); err == nil && !bytes.Equal(again, b) {
				t.Fatalf("record %d: %x is not canonical, but %x", which, b, again)
			}
		})
	})
}
