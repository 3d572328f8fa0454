package exec

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// A floor remembers the last maxGaps gaps that are at least minGap milliseconds long.
const (
	maxGaps = 16
	minGap  = 60_000
)

// sessionFloor is the opening times at which a client's sessions without a record are over.
// That set only grows, so no request executes twice [I3].
//
// From protocol 3 on it leaves out long gaps in which no session has ended. Sessions that
// end while all clocks are ahead raise the top into the future, and the client's next
// sessions then open in the gap that the jump has left.
type sessionFloor struct {
	top  int64
	gaps []gap // ascending and below top, at most maxGaps
}

// gap is the times between two bounds, without the bounds.
type gap struct{ after, before int64 }

func (g gap) has(time int64) bool { return g.after < time && time < g.before }

func (f *sessionFloor) covers(opened int64) bool {
	return opened <= f.top && !slices.ContainsFunc(f.gaps, func(g gap) bool { return g.has(opened) })
}

// cover adds an opening time. Unless keepGaps, it adds all earlier ones too.
func (f *sessionFloor) cover(opened, present int64, keepGaps bool) {
	if at := slices.IndexFunc(f.gaps, func(g gap) bool { return g.has(opened) }); at >= 0 {
		f.gaps = slices.Replace(f.gaps, at, at+1, gap{f.gaps[at].after, opened}, gap{opened, f.gaps[at].before})
	} else if opened > f.top && keepGaps {
		f.gaps = append(f.gaps, gap{f.top, opened})
	}
	f.top = max(f.top, opened)
	f.gaps = slices.DeleteFunc(f.gaps, func(g gap) bool { return g.before-g.after < minGap && !g.has(present) })
	if len(f.gaps) > maxGaps {
		oldest := slices.IndexFunc(f.gaps, func(g gap) bool { return !g.has(present) })
		f.gaps = slices.Delete(f.gaps, oldest, oldest+1)
	}
}

// encode returns the client's row. Without gaps it is that of protocol 1.
func (c *clientRecord) encode() []byte {
	var w wire.Writer
	w.I64(c.floor.top)
	w.U64(uint64(c.sessions))
	for _, g := range c.floor.gaps {
		w.I64(g.after)
		w.I64(g.before)
	}
	if c.results != 0 || c.fullUntil != 0 { // shorter than a gap
		w.U32(c.results)
		w.I64(c.fullUntil)
	}
	return w.B
}
