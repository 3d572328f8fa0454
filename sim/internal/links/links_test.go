package links

import (
	"cmp"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

type clock struct {
	now    int64
	events []event
}

type event struct {
	at int64
	do func()
}

func (c *clock) Now() int64                   { return c.now }
func (c *clock) After(delay int64, do func()) { c.events = append(c.events, event{c.now + delay, do}) }

func (c *clock) run() {
	for len(c.events) > 0 {
		slices.SortStableFunc(c.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
		next := c.events[0]
		c.now, c.events = next.at, c.events[1:]
		next.do()
	}
}

func frame(bytes int) *wire.Frame { return wire.Encode(wire.Header{}, make([]byte, bytes)) }

// Two frames of 500 kB take a second on a link of 8 Mbit/s, and half of that on two.
func TestConnectionsShareTheLinksOfBothEnds(t *testing.T) {
	for name, x := range map[string]struct {
		ends   [2][2]int
		millis int64
	}{
		"one sender":      {[2][2]int{{0, 1}, {0, 2}}, 1000},
		"one receiver":    {[2][2]int{{1, 0}, {2, 0}}, 1000},
		"both directions": {[2][2]int{{0, 1}, {1, 0}}, 500},
	} {
		c, hosts := &clock{}, []Host{{Mbit: 8}, {Mbit: 8}, {Mbit: 8}}
		for _, ends := range x.ends {
			(&Conn{Clock: c, From: &hosts[ends[0]], To: &hosts[ends[1]], Window: 3}).Send(frame(500_000), func() {})
		}
		if c.run(); c.now/1000 < x.millis || c.now/1000 > x.millis+10 {
			t.Errorf("%s: %d ms, want %d", name, c.now/1000, x.millis)
		}
	}
}

func TestShortFrameOvertakesAndLongOneIsQueuedOnce(t *testing.T) {
	c, long := &clock{}, frame(100_000)
	conn := &Conn{Clock: c, From: &Host{Mbit: 8}, To: &Host{Mbit: 8}, Window: 3}
	var arrived []string
	conn.Send(long, func() { arrived = append(arrived, "long") })
	conn.Send(long, func() { arrived = append(arrived, "again") })
	conn.Send(frame(100), func() { arrived = append(arrived, "short") })
	if c.run(); !slices.Equal(arrived, []string{"short", "long"}) {
		t.Errorf("%q arrived", arrived)
	}
}
