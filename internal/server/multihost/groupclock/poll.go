package groupclock

import "github.com/tagma-db/tagma/internal/base/quorum"

// maxTime keeps differences of times from overflowing, whatever a member claims.
const maxTime = 1 << 60

// poll collects the answers to one Question.
type poll struct {
	askedAt  int64 // by the host's clock
	deadline int64 // by the monotonic clock
	answered quorum.Set
	undated  []answer // those of the present round
	samples  []sample // one for each earlier answer, by arrival
}

type answer struct {
	seat int
	Reading
}

func (p *poll) add(seat int, r Reading) {
	if !p.answered.Has(seat) {
		p.answered.Add(seat)
		p.undated = append(p.undated, answer{seat, r})
	}
}

// date turns the answers that have arrived by now into samples. Each was read at some moment
// since the question, so a slow answer widens its bounds and never looks like a wrong clock.
func (p *poll) date(now int64) {
	lead := func(time int64) bounds {
		time = max(-maxTime, min(time, maxTime))
		return bounds{time - now, time - p.askedAt}
	}
	for _, a := range p.undated {
		p.samples = append(p.samples, sample{a.seat, lead(a.Earliest), lead(a.Latest), lead(a.Host)})
	}
	p.undated = nil
}

// survey ends the poll, and adds this member's own sample.
func (p *poll) survey(g Group, correction int64) survey {
	own := bounds{correction, correction}
	return survey{g, correction, append(p.samples, sample{seat: g.Self, earliest: own, latest: own})}
}
