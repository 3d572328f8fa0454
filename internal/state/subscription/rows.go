package subscription

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/changes"
)

// A changes.RowSource reports nothing, so the hub learns all from the rows that a slot writes:
//
//   - A write of the head row is a revision, with or without an event. Revisions must still be consecutive.
//   - A row that decodes as a change is looked up among the subscriptions, like a reported one.
//   - A write to a row that a grant has consulted puts that grant in doubt until the end of the slot.
//
// For example, a machine lets a key follow while the row "member/ann" exists. A million other writes
// cost her subscription nothing. The slot that deletes the row checks it again, and ends it before that slot.

// wroteRow takes a write of a RowSource's machine.
func (c *capture) wroteRow(t *topic, key, value []byte) {
	if bytes.Equal(key, c.hub.rows.HeadKey()) {
		c.head = c.hub.rows.DecodeHead(value)
		c.advance(c.head.Revision)
	} else if e, ok := c.hub.rows.DecodeChange(key, value); ok {
		if selected, _ := c.Selects(e.Pair.Mod, e.Pair.Key); selected {
			c.Changed(e)
		}
	}
	known := len(c.doubted)
	c.doubted = t.consulted.containing(key, c.doubted)
	for _, s := range c.doubted[known:] { // so that further writes of the slot cost it nothing
		t.unwatchRows(s)
	}
}

// settleDoubts ends the doubted streams that have lost their grant before the slot's first revision.
// checked says that all streams have just been checked.
func (c *capture) settleDoubts(t *topic, first int64, checked bool) {
	for _, s := range c.doubted {
		t.watchRows(s)
		if c.complete() && !checked && !c.hub.stillGranted(s) {
			c.stop(s, first, RightsChanged)
		}
	}
}

// watchRows enters the rows that a stream's grant has consulted.
func (t *topic) watchRows(s *stream) {
	for _, span := range s.grant.Consulted {
		t.consulted = t.consulted.insert(span, s)
	}
}

func (t *topic) unwatchRows(s *stream) {
	for _, span := range s.grant.Consulted {
		t.consulted = t.consulted.remove(span, s)
	}
}

func equalSpans(a, b []changes.Span) bool {
	return slices.EqualFunc(a, b, func(x, y changes.Span) bool { return bytes.Equal(x.Lo, y.Lo) && bytes.Equal(x.Hi, y.Hi) })
}
