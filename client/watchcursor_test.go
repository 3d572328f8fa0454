package client

import (
	"math/rand/v2"
	"testing"
)

func TestWatchCursorHasTheTextOfItsEntries(t *testing.T) {
	random, want := rand.New(rand.NewPCG(1, 2)), newCursor(3, 1)
	c := newWatchCursor("id", want)
	for range 2000 {
		e := want[random.IntN(len(want))]
		if random.IntN(50) == 0 {
			e.Place = e.Child(random.IntN(2))
		}
		e.next += random.Int64N(40)
		want = want.with(e.Place, e.next)
		c.set(e.Place, e.next)
		if c.String() != want.encode("id") {
			t.Fatalf("the cursor is %s, want %s", c, want.encode("id"))
		}
	}
}

// BenchmarkWatchCursor is what each revision of a watch pays for its cursor in a table of 1,024 shards.
func BenchmarkWatchCursor(b *testing.B) {
	entries := newCursor(MaxShards, 1e6)
	for _, e := range newCursor(MaxShards, 1e6) {
		entries = entries.with(e.Child(0).Child(0), 1e6).with(e.Child(1).Child(0), 1e6)
	}
	b.Run("formatted", func(b *testing.B) {
		for b.Loop() {
			entries.encode("id")
		}
	})
	b.Run("overwritten", func(b *testing.B) {
		c := newWatchCursor("id", entries)
		for b.Loop() {
			c.set(entries[500].Place, 2e6)
			_ = c.String()
		}
	})
}
