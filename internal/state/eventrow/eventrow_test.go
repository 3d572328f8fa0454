package eventrow

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

// The rows are under the state root, so a change here would split a group of mixed builds.
func TestTheFormatOfTheRows(t *testing.T) {
	log := Log('e')
	for want, got := range map[string][]byte{
		"65":                   log.HeadKey(),
		"65010000000000000007": log.EventKey(7),
		"6502":                 log.GapsKey(),
		"6503":                 log.SavedHeadKey(),
		"0000000000000001000000000000000200000000000000030000000000000004": Head{1, 2, 3, 4}.Encode(),
		"000000000000000902616276":         Event{Time: 9, Topic: "ab", Value: []byte("v")}.Encode(),
		"00000000000000010000000000000005": Gaps{{1, 5}}.Encode(),
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
}

func FuzzRows(f *testing.F) {
	log := Log('e')
	f.Add(log.EventKey(7), Event{Time: 9, Topic: "ab", Value: []byte("v")}.Encode())
	f.Add(log.HeadKey(), Head{1, 2, 3, 4}.Encode())
	f.Fuzz(func(t *testing.T, key, row []byte) {
		allocs.Decoder(t, allocs.Default, row, func(row []byte) { log.DecodeEvent(key, row); DecodeGaps(row) })
		if e, ok := log.DecodeEvent(key, row); ok && (!bytes.Equal(e.Encode(), row) || !bytes.Equal(log.EventKey(e.Position), key)) {
			t.Errorf("%+v has two encodings", e)
		}
		if h := DecodeHead(row); h != (Head{}) && !bytes.Equal(h.Encode(), row) {
			t.Errorf("%+v has two encodings", h)
		}
		if gaps := DecodeGaps(row); len(gaps) > MaxGaps || gaps != nil && !bytes.Equal(gaps.Encode(), row) {
			t.Errorf("%+v has two encodings", gaps)
		}
	})
}
