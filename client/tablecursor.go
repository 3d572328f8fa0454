package client

import (
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shard"
)

// maxCursor bounds the text of a cursor, in bytes. It suffices for 100,000 shards.
const maxCursor = 2 << 20

// tableCursor is the position of a watch. Its entries cover the table exactly once, in the order
// of their places. A shard's descendants inherit its entry, because they continue its revisions.
// There are never more entries than shards.
type tableCursor []cursorEntry

type cursorEntry struct {
	shard.Place
	next int64 // the first revision to report; 0 where the watch has no keys
}

func newCursor(roots int, next int64) tableCursor {
	c := make(tableCursor, roots)
	for root := range c {
		c[root] = cursorEntry{shard.Place{Root: root}, next}
	}
	return c
}

// find returns the index of the entry that covers the first point of a place.
func (c tableCursor) find(p shard.Place) int {
	i, found := slices.BinarySearchFunc(c, p, func(e cursorEntry, p shard.Place) int { return comparePlaces(e.Place, p) })
	if !found {
		i--
	}
	return i
}

// next returns a shard's first revision to report. It is 0 if the cursor has none, or
// claims that the shard has split.
func (c tableCursor) next(p shard.Place) int64 {
	if e := c[c.find(p)]; p.Within(e.Place) {
		return e.next
	}
	return 0
}

// with sets a shard's entry, in place. The shard must be within one entry.
func (c tableCursor) with(p shard.Place, next int64) tableCursor {
	i := c.find(p)
	for c[i].Depth < p.Depth {
		e := c[i]
		c = slices.Replace(c, i, i+1, cursorEntry{e.Child(0), e.next}, cursorEntry{e.Child(1), e.next})
		i = c.find(p)
	}
	c[i].next = next
	return c
}

// splitsBefore counts the splits whose first entry is that of a place.
func splitsBefore(p shard.Place) int {
	return min(p.Depth, bits.TrailingZeros64(p.Prefix)-(shard.MaxDepth-p.Depth))
}

// encode joins the table's ID and the entries' revisions with dots. A hyphen stands for a split,
// whose two halves follow: in "ID.5.-7.9", root 0 is at revision 5, and root 1 has two children.
func (c tableCursor) encode(id string) string {
	text := append(make([]byte, 0, len(id)+8*len(c)), id...)
	for _, e := range c {
		text = append(text, '.')
		for range splitsBefore(e.Place) {
			text = append(text, '-')
		}
		text = strconv.AppendInt(text, e.next, 10)
	}
	return string(text)
}

// timeMark precedes the second with which a cursor may end, as in "ID.5.-7.9.t1772373900". Such a cursor is also
// past the changes that are dated before that second, but follow its revisions; see kv.Range.Before.
const timeMark = ".t"

// timeSuffix is empty for the second 0.
func timeSuffix(second int64) string {
	if second == 0 {
		return ""
	}
	return timeMark + strconv.FormatInt(second, 10)
}

// cutTime returns a cursor's text without its second, which is 0 if there is no valid one.
func cutTime(text string) (rest string, second int64) {
	at := strings.LastIndex(text, timeMark)
	if at <= 0 {
		return text, 0
	}
	number, err := strconv.ParseUint(text[at+len(timeMark):], 10, 62)
	if err != nil || number == 0 {
		return text, 0
	}
	return text[:at], int64(number)
}

// decodeCursor returns nil unless the text is a cursor of this table.
func (d *descriptor) decodeCursor(text string) (c tableCursor) {
	entries, ok := strings.CutPrefix(text, d.ID+".")
	if !ok || len(text) > maxCursor {
		return nil
	}
	missing := newCursor(d.Shards, 0) // a stack: the last is wanted next
	slices.Reverse(missing)
	for part := range strings.SplitSeq(entries, ".") {
		number := strings.TrimLeft(part, "-")
		next, err := strconv.ParseUint(number, 10, 62)
		if err != nil || len(missing) == 0 {
			return nil
		}
		p := missing[len(missing)-1].Place
		missing = missing[:len(missing)-1]
		for range len(part) - len(number) {
			if p.Depth == shard.MaxDepth {
				return nil
			}
			missing, p = append(missing, cursorEntry{Place: p.Child(1)}), p.Child(0)
		}
		c = append(c, cursorEntry{p, int64(next)})
	}
	if len(missing) > 0 {
		return nil
	}
	return c
}
