package client

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

// Stored tables depend on these values, which were computed independently with Python's hashlib.
func TestTablePlacementIsStable(t *testing.T) {
	d := descriptor{1, "abcdefghijkl", TableLayout{4, "/", 1}}
	table := d.table("t/")
	var shards []int
	for _, key := range []string{"a", "a/", "a/b/c", "b/1", "c/1", "d/1", "e"} {
		shards = append(shards, table.Locate([]byte(key)).Root)
	}
	if want := []int{2, 1, 1, 2, 2, 2, 1}; !slices.Equal(shards, want) {
		t.Errorf("shards %v, want %v", shards, want)
	}
	if got, want := table.RootNames(), []string{"t/abcdefghijkl-3", "t/abcdefghijkl-0", "t/abcdefghijkl-1", "t/abcdefghijkl-13"}; !slices.Equal(got, want) {
		t.Errorf("keyspaces %q, want %q", got, want)
	}
}

func TestTableRoutes(t *testing.T) {
	layout := TableLayout{1, "::", 2}
	for keys, allowed := range map[[2]string]bool{
		{"a::b::2"}: true, {"a::b::"}: true, {"a::b::", "a::b:;"}: true, {"a::b::1", "a::b::5"}: true,
		{"a::b"}: false, {"a::c::1"}: false, {"a::b::", "a::b:;\x00"}: false, {"a::b::", "\x00"}: false, {"a::", "a:;"}: false,
	} {
		i, put := kv.Interval{Key: []byte(keys[0]), End: []byte(keys[1])}, []kv.Op{kv.Put{Key: []byte("a::b::1")}}
		for _, txn := range []kv.Txn{
			{Then: put, Compares: []kv.Compare{{Interval: i}}},
			{Then: put, Else: []kv.Op{kv.Range{Interval: i}}},
			{Else: put, Then: []kv.Op{kv.Txn{Else: []kv.Op{kv.DeleteRange{Interval: i}}}}},
		} {
			if route, err := layout.routeOf(txn); errors.Is(err, ErrCrossRoute) == allowed || allowed && string(route) != "a::b::" {
				t.Errorf("%q: route %q, %v", keys, route, err)
			}
		}
	}
}

func TestTablePartialFailure(t *testing.T) {
	refused := refusedBy(kv.CodeDenied)
	for other, want := range map[error]bool{nil: true, unknown("timeout"): true, refused: false} {
		if err := partialFailure([]error{refused, other}); Unknown(err) != want || !errors.Is(err, kv.CodeDenied) {
			t.Errorf("with %v: %v", other, err)
		}
	}
}

func TestTableWriteIsIncompleteOnlyIfEveryShardHasTakenIt(t *testing.T) {
	lost := &Error{Outcome: OutcomeUnknown, Err: ErrIncomplete}
	for other, want := range map[error]bool{nil: true, lost: true, unknown("timeout"): false, refusedBy(kv.CodeDenied): false} {
		err := partialFailure([]error{lost, other})
		if !Unknown(err) || errors.Is(err, ErrIncomplete) != want || strings.Contains(err.Error(), "only some shards") == want {
			t.Errorf("with %v: %v", other, err)
		}
	}
}

func FuzzTableDescriptor(f *testing.F) {
	f.Add([]byte(`{"format":1,"id":"abcdefghijkl","shards":2,"route_separator":"/","route_depth":1}`), "abcdefghijkl.7.0")
	f.Add([]byte(`{"format":2,"id":"abcdefghijkl","shards":2,"route_separator":"","route_depth":0}`), "abcdefghijkl.--7.8.-0.3.9")
	f.Fuzz(func(t *testing.T, raw []byte, text string) {
		allocs.Decoder(t, allocs.Text, raw, func(b []byte) { decodeDescriptor(b) })
		d, ok := decodeDescriptor(raw)
		if !ok {
			return
		}
		allocs.Decoder(t, allocs.Text, text, func(s string) { d.decodeCursor(s) })
		table := d.table("t/")
		if route, _ := table.Route([]byte(text)); table.Locate(route) != table.Locate([]byte(text)) {
			t.Errorf("key %q is not in the shard of its route", text)
		}
		if next := d.decodeCursor(text); next != nil && !slices.Equal(next, d.decodeCursor(next.encode(d.ID))) {
			t.Errorf("cursor %q changes when it is encoded", text)
		}
	})
}
