package auditlog

import (
	"fmt"
	"io"
	"slices"
)

// place identifies an ordered line.
type place struct{ group, slot, n uint64 }

// Copy is one node's whole log of one cluster, in memory. Tests and campaigns compare them.
type Copy struct {
	name    string
	lines   map[place]string
	gaps    []gap
	reached cursors
}

// ReadCopy fails on a line that is damaged, repeated or out of order.
func ReadCopy(name string, from io.Reader) (*Copy, error) {
	c := &Copy{name: name, lines: map[place]string{}, reached: cursors{}}
	var wrong error
	err := readLines(from, func(text []byte, r *record) {
		switch {
		case wrong != nil:
		case r == nil:
			wrong = fmt.Errorf("%s has a damaged line: %.200q", name, text)
		case r.Kind == "gap":
			c.gaps = append(c.gaps, gap{r.Group, r.First, r.Last, r.Reason})
			c.reached.advance(r.Group, cursor{slot: max(r.First, 1) - 1})
		case r.Slot > 0:
			if at := c.reached[r.Group]; r.Slot <= at.slot || r.Slot == at.slot+1 && r.N < at.lines {
				wrong = fmt.Errorf("%s has a line twice or out of order: %.400q", name, text)
			}
			c.lines[place{r.Group, r.Slot, r.N}], c.reached[r.Group] = string(text), r.cursor()
		}
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return c, wrong
}

// covers reports whether the copy must have a line: it goes beyond it, and has no gap there.
func (c *Copy) covers(p place) bool {
	at := c.reached[p.group]
	return (p.slot <= at.slot || p.slot == at.slot+1 && p.n < at.lines) &&
		!slices.ContainsFunc(c.gaps, func(g gap) bool { return g.group == p.group && g.first <= p.slot && p.slot <= g.last })
}

// Compare fails if two copies differ in an ordered line, or if one lacks a line without marking that.
// It returns how many pairs of lines it has found equal.
func Compare(copies ...*Copy) (equal int, _ error) {
	for i, a := range copies {
		for j, b := range copies {
			for p, line := range a.lines {
				switch other, has := b.lines[p]; {
				case has && other != line:
					return equal, fmt.Errorf("%s has %.400q, but %s has %.400q", a.name, line, b.name, other)
				case !has && b.covers(p):
					return equal, fmt.Errorf("%s has neither a gap nor this line of %s: %.400q", b.name, a.name, line)
				case has && i < j:
					equal++
				}
			}
		}
	}
	return equal, nil
}
