package doctor

const (
	minGap     = 1000 // revisions; shorter ranges are not searched for gaps
	maxSamples = 512  // reads for one keyspace, of which each gap takes up to 64
)

// gapSearch finds the revisions that restores and recoveries have skipped. They hold no history,
// and outnumber the others by far, so one sample of a range shows whether it has such a gap.
type gapSearch struct {
	// gapEnd returns the revision that ends the gap around another, or 0 if that is in none.
	gapEnd  func(revision int64) (int64, error)
	samples int
	err     error // the first of gapEnd
}

func (g *gapSearch) sample(revision int64) (end int64) {
	if g.samples++; g.err == nil && g.samples <= maxSamples {
		end, g.err = g.gapEnd(revision)
	}
	return end
}

// skipped counts the skipped revisions between two others.
func (g *gapSearch) skipped(from, to int64) int64 {
	if to-from < minGap {
		return 0
	}
	first := from + (to-from)/97*37 // the middle would lie between two equal jumps
	end := min(g.sample(first), to)
	if end <= first {
		return 0
	}
	last := from // the revision before the gap
	for first-last > 1 {
		if middle := last + (first-last)/2; g.sample(middle) >= end {
			first = middle
		} else {
			last = middle
		}
	}
	return end - first + g.skipped(end, to) + g.skipped(from, last)
}
