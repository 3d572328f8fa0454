package health

import (
	"fmt"
	"slices"
	"time"
)

// Offset bounds how far a clock is ahead of the local one. Its width is the round trip,
// so a slow answer is never taken for skew.
type Offset struct{ Least, Most time.Duration }

// Offset returns that of the node's clock.
func (v *Vitals) Offset() Offset {
	const century = 100 * 365 * 24 * time.Hour // differences of offsets must not overflow
	since := func(t time.Time) time.Duration {
		return max(-century, min(century, time.UnixMilli(v.ClockMillis).Sub(t)))
	}
	return Offset{since(v.Answered), since(v.Asked) + time.Millisecond}
}

// Skew returns by how much o is certainly ahead of another offset, or behind it if negative.
func (o Offset) Skew(other Offset) time.Duration {
	return max(0, o.Least-other.Most) - max(0, other.Least-o.Most)
}

func (r Replica) blamesClock() bool { return r.Cause == OffClock }

// clearClocks corrects the verdict on replicas that blame their clocks, unless the nodes'
// clocks show a skew of over half the bound: against the primary, or against f+1 members.
func clearClocks(g *Group, vitals VitalsByNode, bound time.Duration) {
	for i, r := range g.Replicas {
		own := vitals[r.ID]
		if !r.blamesClock() || own == nil || g.Primary >= 0 && vitals[g.Primary] == nil {
			continue
		}
		var apart []int
		for _, other := range g.Replicas {
			if v := vitals[other.ID]; v != nil && own.Offset().Skew(v.Offset()).Abs() > bound/2 {
				apart = append(apart, other.ID)
			}
		}
		if len(apart) <= g.F && !slices.Contains(apart, g.Primary) {
			g.Replicas[i].Verdict, g.Replicas[i].Cause = Slow, OtherCause
			g.Replicas[i].Reason = fmt.Sprintf("does not vote: it reports that batches reach it over %v late, as on a saturated link; no clock skew is measurable", bound)
		}
	}
}
