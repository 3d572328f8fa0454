package shardwalk

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
)

func TestAfter(t *testing.T) {
	table, root := &shard.Table{ID: "id", Roots: 2}, shard.Place{}
	for _, c := range []struct {
		place   shard.Place
		next    string
		percent int
	}{
		{root, "1", 50},
		{root.Child(0), "0/1", 25},
		{root.Child(0).Child(0), "0/01", 12},
		{root.Child(0).Child(1), "0/1", 25},
		{root.Child(1).Child(1), "1", 50},
		{shard.Point{Bits: math.MaxUint64}.Place(), "1", 50},
		{shard.Place{Root: 1}.Child(0), "1/1", 75},
	} {
		if next := After(table, c.place); next.Place().String() != c.next || next.Percent(2) != c.percent || !next.In(table) {
			t.Errorf("after %s comes %+v, at %d%%", c.place, next, next.Percent(2))
		}
	}
	if next := After(table, shard.Place{Root: 1}.Child(1)); next != nil {
		t.Errorf("after the last place comes %+v", next)
	}
}

func TestStoredFormat(t *testing.T) {
	raw, err := json.Marshal(At("id", shard.Place{Root: 3}.Child(1), []byte("key")))
	if want := `{"table":"id","root":3,"depth":1,"prefix":9223372036854775808,"key":"a2V5"}`; err != nil || string(raw) != want {
		t.Errorf("got %s (%v), want %s", raw, err, want)
	}
}
