package schema

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

var someCut = NewCut(map[shard.Place]int64{{Depth: 1}: 5, {Depth: 1, Prefix: 1 << 63}: 300, {Root: 1}: 7})

func TestStoredStream(t *testing.T) {
	const stored = `{"id":"aaaaaaaa","table":"t","created":1,"view":"KEYS_ONLY","state":"DISABLED","from_start":true,"ended":2,"generation":3}`
	s := Stream{ID: "aaaaaaaa", Table: "t", Created: 1, View: NoImages, State: StreamDisabled, FromStart: true, Ended: 2, Generation: 3}
	table := example()
	table.SetStreams([]Stream{s})
	raw := table.Encode()
	if !bytes.HasPrefix(raw, []byte(`{"format":3,`)) || !bytes.Contains(raw, []byte(`"streams":[`+stored+`]`)) {
		t.Errorf("the schema is stored as %s", raw)
	}
	if got := must(Decode(raw)).Streams; !slices.Equal(got, table.Streams) {
		t.Errorf("the streams are read as %+v", got)
	}
	rows := bytes.Join([][]byte{s.BeginRow(), s.EndRow(), s.GenerationsRow()}, []byte(" "))
	if string(rows) != "m/aaaaaaaabegin m/aaaaaaaaend m/aaaaaaaagenerations" {
		t.Errorf("the keys of its cuts are %q", rows)
	}
}

func TestCut(t *testing.T) {
	if want := []byte{0, 1, 0, 5, 0, 1, 1, 0xac, 2, 1, 0, 0, 7}; !bytes.Equal(someCut.Encode(), want) {
		t.Errorf("the stored form is %v", someCut.Encode())
	}
	for place, want := range map[shard.Place]struct {
		revision int64
		hadSplit bool
	}{
		{}:                          {5, true},
		{Depth: 1}:                  {5, false},
		{Depth: 2, Prefix: 1 << 62}: {5, false},
		{Depth: 2, Prefix: 3 << 62}: {300, false},
		{Root: 1}:                   {7, false},
	} {
		if revision, hadSplit := someCut.At(place); revision != want.revision || hadSplit != want.hadSplit {
			t.Errorf("at %s: got %d, %t", place, revision, hadSplit)
		}
	}
}

func FuzzDecodeCut(f *testing.F) {
	f.Add(someCut.Encode())
	f.Add([]byte{0, 64, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0})
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(raw []byte) { _, _ = DecodeCut(raw) })
		cut, err := DecodeCut(raw)
		if err != nil {
			return
		}
		if again, err := DecodeCut(cut.Encode()); err != nil || !slices.Equal(again, cut) {
			t.Errorf("%v becomes %v: %v", cut, again, err)
		}
	})
}

func TestLoadedSchemaKeepsTheTablesOwnStreams(t *testing.T) {
	plain := &Table{Format: Format, Version: "v", Key: Key{Partition: []Attribute{{"id", attr.TypeString}}}}
	streamed := plain.Clone()
	streamed.SetStreams([]Stream{{ID: "STREAMID", Created: 1, View: NewImage, State: StreamEnabled}})
	for _, c := range [][2]*Table{{plain, streamed}, {streamed, plain}} {
		target, source := c[0], c[1]
		_, value := target.Convert(Row, source.Encode())
		if got, err := Decode(value); err != nil || got.Format != target.Format || !slices.Equal(got.Streams, target.Streams) {
			t.Errorf("a table of format %d gets %s: %v", target.Format, value, err)
		}
	}
	if err := plain.CheckRow(streamed.Streams[0].BeginRow(), someCut.Encode()); err != nil {
		t.Error(err)
	}
	streamed.Format = Format
	if _, err := Decode(streamed.Encode()); err == nil {
		t.Error("the format of v0.7 may have a stream")
	}
}

// A writer keeps its schema until the fences are cleared, which is before the stream's beginning.
func TestWritesAreRecordedUntilTheEndIsStored(t *testing.T) {
	for state, want := range map[StreamState]bool{StreamEnabling: true, StreamEnabled: true, StreamDisabling: true, StreamDisabled: false, StreamExpired: false} {
		if got := (&Table{Streams: []Stream{{State: state}}}).RecordsWrites(); got != want {
			t.Errorf("with a stream that is %s, RecordsWrites is %t", state, got)
		}
	}
}
