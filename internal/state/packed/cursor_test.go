package packed

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSeekFromAnyPosition(t *testing.T) {
	const keys = 600
	key := func(i int) []byte { return binary.BigEndian.AppendUint16([]byte{1}, uint16(i)) }
	e, random := newEditor(), rand.New(rand.NewPCG(1, 2))
	var rows [2][]Row
	for i := range keys {
		n := random.IntN(2)
		rows[n] = append(rows[n], Row{Key: key(i), Length: uint64(i)})
	}
	trees := [2]Ref{e.Build(rows[0]), e.Build(rows[1])}
	c := Cursor{Nodes: e.Nodes}
	for i := range 20 * keys {
		n, back, sought := i/7%2, random.IntN(3) == 0, key((i+random.IntN(5))%keys)
		at, _ := slices.BinarySearchFunc(rows[n], sought, func(r Row, key []byte) int { return bytes.Compare(r.Key, key) })
		if back {
			at--
		}
		var want []byte
		if at >= 0 && at < len(rows[n]) {
			want = rows[n][at].Key
		}
		if c.Seek(trees[n], sought, back); !bytes.Equal(c.Key(), want) || want != nil && c.Length() != rows[n][at].Length {
			t.Fatalf("seeking %x, back %t, finds %x and not %x", sought, back, c.Key(), want)
		}
	}
}

func TestFindFromAnyPosition(t *testing.T) {
	const keys = 600
	key := func(i int) []byte { return binary.BigEndian.AppendUint16([]byte{1}, uint16(i)) }
	e, random := newEditor(), rand.New(rand.NewPCG(1, 2))
	var rows [2][]Row
	for i := range keys {
		rows[i%2] = append(rows[i%2], Row{Key: key(i), Length: uint64(i)})
	}
	trees, c := []Ref{e.Build(rows[0]), e.Build(rows[1]), {}}, Cursor{Nodes: e.Nodes}
	for i := range 20 * keys {
		n, sought := i/7%len(trees), (i+random.IntN(5))%keys
		if found := c.Find(trees[n], key(sought)); found != (sought%2 == n) || (found && c.Length() != uint64(sought)) {
			t.Fatalf("key %d is found in tree %d: %t, at %x", sought, n, found, c.Key())
		}
	}
}
