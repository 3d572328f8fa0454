package typed

import (
	"bytes"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

type page struct {
	Bytes [1000]byte
	Days  [100]int64 `since:"2"`
}

type book struct {
	Title   string
	Cover   []byte
	Printed time.Time
	Pages   []page          `json:"pages"`
	Notes   map[int][]*page `since:"2"`
	Pair    [2]*page
}

func TestDecodedSizeCountsWhatListsMapsAndPointersHold(t *testing.T) {
	c := must(NewValue[book]())
	b := book{Title: "t", Cover: []byte("c"), Printed: time.Unix(1, 0), Pages: make([]page, 3), Notes: map[int][]*page{-1: {nil, {}}}, Pair: [2]*page{{}}}
	b.Pages[1].Bytes[0], b.Pages[2].Days[0] = 1, 1
	for version, want := range map[int]int{1: 4 * 1000, 2: 5*1800 + 3*wordBytes} {
		if got, ok := c.DecodedSize(must(c.Encode(b, version)), version); got != want || !ok {
			t.Errorf("at version %d the size is %d, %t; want %d", version, got, ok, want)
		}
	}
	if _, ok := c.DecodedSize(must(c.Encode(b, 2)), 1); ok {
		t.Error("a field of a later version is measured")
	}
	type later struct {
		X int `since:"2"`
	}
	if got, _ := must(NewValue[[]struct{ A [10]later }]()).DecodedSize([]byte{0x81, 0xa0}, 1); got != 10*wordBytes {
		t.Errorf("an array of elements without fields has a size of %d", got)
	}
	pages := append([]byte{0x99, 0xff, 0xff}, bytes.Repeat([]byte{0xa0}, 0xffff)...)
	if got, _ := must(NewValue[[]page]()).DecodedSize(pages, 1); got != MaxDecodedBytes+1 {
		t.Errorf("65,535 pages have a size of %d", got)
	}
}

// Whatever a service accepts has a size, and that covers its pages.
func FuzzDecodedSize(f *testing.F) {
	c := must(NewValue[book]())
	f.Add(must(c.Encode(book{Title: "t", Pages: make([]page, 2), Notes: map[int][]*page{1: {{}}}, Pair: [2]*page{nil, {}}}, 2)))
	f.Add([]byte{0xa1, 0x78, 0xff})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		allocs.Decoder(t, allocs.Default, encoded, func(b []byte) { c.DecodedSize(b, 2) })
		size, ok := c.DecodedSize(encoded, 2)
		if size > 1<<20 || len(encoded) > 1<<10 {
			return
		}
		if b, err := c.DecodeExact(encoded, 2); err == nil && (!ok || size < 1800*len(b.Pages)) {
			t.Errorf("%d pages have the size %d, %t", len(b.Pages), size, ok)
		}
	})
}
