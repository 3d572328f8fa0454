package client

import (
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/shard"
)

// watchCursor is the cursor of a running watch, which gives its text with every revision. To format all entries each time
// would make an event cost in proportion to the table's shards, so it overwrites the digits of the one that has changed.
type watchCursor struct {
	id      string
	entries tableCursor
	text    []byte // entries.encode(id)
	ends    []int  // of each entry in text
}

func newWatchCursor(id string, entries tableCursor) *watchCursor {
	c := &watchCursor{id: id, entries: slices.Clone(entries)}
	c.format()
	return c
}

func (c *watchCursor) format() {
	c.text, c.ends = []byte(c.entries.encode(c.id)), c.ends[:0]
	for i := len(c.id) + 1; i <= len(c.text); i++ {
		if i == len(c.text) || c.text[i] == '.' {
			c.ends = append(c.ends, i)
		}
	}
}

// set is tableCursor.with.
func (c *watchCursor) set(p shard.Place, next int64) {
	i := c.entries.find(p)
	old, digits := c.entries[i], strconv.FormatInt(next, 10)
	c.entries = c.entries.with(p, next)
	if old.Place != p || len(strconv.FormatInt(old.next, 10)) != len(digits) {
		c.format()
		return
	}
	copy(c.text[c.ends[i]-len(digits):], digits)
}

func (c *watchCursor) String() string { return string(c.text) }
