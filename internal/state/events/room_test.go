package events

import (
	"testing"

	"github.com/tagma-db/tagma/internal/lab/bulletin"
)

func TestMakeRoomDeletesEnoughEventsOrNone(t *testing.T) {
	const overhead = 28 // the key, the time, the topic, and the 8 bytes that the board adds to a value
	for name, c := range map[string]struct{ events, valueBytes, size, deleted int }{
		"one byte":        {1000, 0, 1, 1},
		"several steps":   {1000, 0, 600 * overhead, 600},
		"a byte more":     {1000, 0, 600*overhead + 1, 601},
		"all":             {1000, 0, 1000 * overhead, 1000},
		"more than all":   {1000, 0, 1000*overhead + 1, 0},
		"too many events": {roomEvents + 1, 0, roomEvents*overhead + 1, 0},
		"too many bytes":  {300, 60 << 10, roomBytes + 1, 0},
	} {
		b := newBoard(t)
		for range c.events {
			b.post("a", 1, c.valueBytes)
		}
		MakeRoom(bulletin.Machine{}, b, int64(c.size))
		if oldest, ok := bulletin.Log.Oldest(b); ok != (c.deleted < c.events) || ok && oldest.Position != uint64(c.deleted+1) {
			t.Errorf("%s: the oldest event is %d, %t", name, oldest.Position, ok)
		}
	}
}
