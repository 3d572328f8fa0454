package shard

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

var orders = Table{Home: "default/tables/orders/", ID: "abcdefghijkl", Roots: 3, Separator: "/", RouteDepth: 1}

func pointer() Header {
	h := Header{Table: orders, Place: Place{Root: 2}.Child(1)}
	h.Children = [2]string{h.ChildName(h.Child(0), 0), h.ChildName(h.Child(1), 7)}
	return h
}

func TestExactlyOnePlaceOfEachDepthCoversAKey(t *testing.T) {
	for i := range 200 {
		key := fmt.Appendf(nil, "route%d/key", i)
		h := Header{Table: orders, Place: Place{Root: orders.Locate(key).Root}}
		if other := (Place{Root: (h.Root + 1) % orders.Roots}); other.Covers(orders.Locate(key)) || orders.Locate(key) != orders.Locate(append(key, "/more"...)) {
			t.Fatalf("%s is in two roots, or apart from its route", key)
		}
		for range MaxDepth {
			in, out := h.Half(h.Side(key)), h.Half(1-h.Side(key))
			if !in.Holds(key) || out.Holds(key) || !in.Within(h.Place) || h.Within(in.Place) || in.Within(out.Place) {
				t.Fatalf("%s below %v", key, h.Place)
			}
			h = in
		}
	}
}

func TestHeaderEncodingIsFixed(t *testing.T) {
	h := pointer()
	const want = "0000001664656661756c742f7461626c65732f6f72646572732f6162636465666768696a6b6c0003000000012f00000000000000010002018000000000000000" +
		"000000146162636465666768696a6b6c2e7a726b70693368000000146162636465666768696a6b6c2e6f7668686c6233"
	if got := hex.EncodeToString(h.Encode()); got != want {
		t.Errorf("the encoding is %s", got)
	}
	h.Extra = []byte("a later field")
	if back, ok := Decode(h.Encode()); !ok || !reflect.DeepEqual(back, h) || h.String() != "2/1" {
		t.Errorf("%+v decodes as %+v", h, back)
	}
}

func TestInvalidHeadersAreRefused(t *testing.T) {
	for name, damage := range map[string]func(*Header){
		"home":        func(h *Header) { h.Home = "default" },
		"ID":          func(h *Header) { h.ID = "abcde/ghijkl" },
		"no roots":    func(h *Header) { h.Roots = 0 },
		"root":        func(h *Header) { h.Root = 3 },
		"route depth": func(h *Header) { h.RouteDepth = 0 },
		"prefix":      func(h *Header) { h.Prefix |= 1 },
		"one child":   func(h *Header) { h.Children[0] = "" },
		"same child":  func(h *Header) { h.Children[0] = h.Children[1] },
		"too deep":    func(h *Header) { h.Depth = MaxDepth },
	} {
		h := pointer()
		damage(&h)
		if _, ok := Decode(h.Encode()); ok {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestHomeOf(t *testing.T) {
	for _, name := range append(orders.RootNames(), orders.Home, pointer().Children[0]) {
		if home, ok := HomeOf(name); !ok || home != orders.Home {
			t.Errorf("%q belongs to %q, %v", name, home, ok)
		}
	}
	for _, name := range []string{"", "/", "default", "default/tables", "default/tables/", "default/tables//", "default/tables/orders", "default/tables/orders/x", "a/b/c/"} {
		if home, ok := HomeOf(name); ok {
			t.Errorf("%q belongs to %q", name, home)
		}
	}
}

func FuzzDecode(f *testing.F) {
	h := pointer()
	f.Add(h.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		allocs.Decoder(t, allocs.Default, b, func(b []byte) { Decode(b) })
		if h, ok := Decode(b); ok && !bytes.Equal(h.Encode(), b) {
			t.Errorf("%x decodes as %+v", b, h)
		}
	})
}
