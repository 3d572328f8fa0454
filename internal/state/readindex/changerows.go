package readindex

import "slices"

const (
	// A History remembers the changes of at most maxChangeLists ranges, with maxChangeRows rows in all.
	maxChangeLists = 64
	maxChangeRows  = 4096

	// Bytes of memory.
	changeListBytes = 160
	changeRowBytes  = 32
)

// ChangeRows names all changes that a range of keys has between two rows of the store's history.
// It is never modified, because workers read it.
type ChangeRows struct {
	Key, End string
	Lo, Hi   string   // the first row that it speaks of, and the first that it does not
	Rows     []string // ascending
}

// Between returns the rows from lo on that are below hi.
func (c *ChangeRows) Between(lo, hi string) []string {
	first, _ := slices.BinarySearch(c.Rows, lo)
	last, _ := slices.BinarySearch(c.Rows, hi)
	return c.Rows[first:max(first, last)]
}

// joined returns what two lists of one range say together. If there is a gap between them, that is the later one.
func (c *ChangeRows) joined(other *ChangeRows) *ChangeRows {
	early, late := c, other
	if late.Hi < early.Hi {
		early, late = late, early
	}
	if early.Hi < late.Lo || late.Lo <= early.Lo {
		return late
	}
	return &ChangeRows{c.Key, c.End, early.Lo, late.Hi, slices.Concat(early.Between(early.Lo, late.Lo), late.Rows)}
}

// newest returns a list that speaks only of the last rows.
func (c *ChangeRows) newest(rows int) *ChangeRows {
	if len(c.Rows) <= rows {
		return c
	}
	kept := slices.Clone(c.Rows[len(c.Rows)-rows:])
	return &ChangeRows{c.Key, c.End, kept[0], c.Hi, kept}
}

func (c *ChangeRows) size() int {
	return changeListBytes + len(c.Key) + len(c.End) + changeRowBytes*len(c.Rows)
}

func indexOfRange(lists []*ChangeRows, key, end string) int {
	return slices.IndexFunc(lists, func(c *ChangeRows) bool { return c.Key == key && c.End == end })
}

// WithChanges returns lists that also have a found one, which may be nil, and lack the oldest if there
// are too many. It does not modify known.
func WithChanges(known []*ChangeRows, found *ChangeRows) []*ChangeRows {
	if found == nil || len(found.Key)+len(found.End) > maxRangeBounds {
		return known
	}
	known = slices.Clone(known)
	if at := indexOfRange(known, found.Key, found.End); at >= 0 {
		found = known[at].joined(found)
		known = slices.Delete(known, at, at+1)
	}
	known = append(known, found.newest(maxChangeRows))
	rows := 0
	for _, c := range known {
		rows += len(c.Rows)
	}
	for rows > maxChangeRows || len(known) > maxChangeLists {
		rows -= len(known[0].Rows)
		known = slices.Delete(known, 0, 1)
	}
	return known
}
