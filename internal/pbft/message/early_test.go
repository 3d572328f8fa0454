package message

import (
	"bytes"
	"reflect"
	"slices"
	"testing"
)

func TestAHorizonTravelsBeforeThePoint(t *testing.T) {
	cfg, op, point := newWorld(4).cfg, []byte("op"), ReadPoint{Slot: 3}.Encode()
	horizon := (&Read{Early: true, Horizon: 7}).opsWithHorizon()[0]
	if len(horizon) != HorizonBytes {
		t.Errorf("a horizon has %d bytes, want %d", len(horizon), HorizonBytes)
	}
	for name, x := range map[string]struct{ sent, left [][]byte }{
		"a plain read":      {[][]byte{op, horizon}, [][]byte{op}},
		"an indexed read":   {[][]byte{op, op, horizon, point}, [][]byte{op, op, point}},
		"two horizons":      {[][]byte{op, horizon, horizon}, [][]byte{op, horizon}},
		"only a horizon":    {sent: [][]byte{horizon}},
		"only both":         {sent: [][]byte{horizon, point}},
		"before the others": {sent: [][]byte{op, horizon, op}},
		"after the point":   {sent: [][]byte{op, point, horizon}},
		"too short":         {sent: [][]byte{op, horizon[:HorizonBytes-1]}},
		"too long":          {sent: [][]byte{op, slices.Concat(horizon, []byte{0})}},
		"with a flag":       {sent: [][]byte{op, slices.Concat(horizon[:HorizonBytes-1], []byte{1})}},
	} {
		want := Read{Keyspace: []byte("k"), Ops: x.sent}
		f := want.Frame(cfg)
		if x.left != nil {
			want.Ops, want.Early, want.Horizon = x.left, true, 7
		}
		m, err := Decode(cfg, f)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, _ := m.Read(); !reflect.DeepEqual(*got, want) || !bytes.Equal(got.Frame(cfg).Raw(), f.Raw()) {
			t.Errorf("%s: got %+v, want %+v and the same frame", name, *got, want)
		}
	}
}
