package unscripted

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/sim/internal/fields"
)

// Tactic is what a liar does with the updates of a subscription.
type Tactic string

// The tactics. Those that change events also recompute the chain.
const (
	truthful      Tactic = "true updates"
	silent        Tactic = "withheld updates"
	withoutEvents Tactic = "withheld events"
	withoutMarks  Tactic = "withheld marks"
	forging       Tactic = "forged events"
	inventing     Tactic = "invented events"
	omitting      Tactic = "omitted events"
	swapping      Tactic = "reordered events"
	overtaking    Tactic = "reordered updates"
	boasting      Tactic = "false progress"
	mutating      Tactic = "changed fields"
	colluding     Tactic = "marks of a lagging replica"
)

// Tactics are all that an Updater draws from.
var Tactics = []Tactic{truthful, silent, withoutEvents, withoutMarks, forging, inventing, omitting, swapping, overtaking, boasting, mutating, colluding}

// Updater makes one replica's lies to subscribers. It keeps to a tactic for several updates of a
// subscription. The zero value is ready for use, and its memory is bounded by the run.
type Updater struct {
	forger  Forger
	mutator fields.Mutator
	plots   map[uint64]*plot // by nonce
}

// plot is the state of the lies in one subscription.
type plot struct {
	tactic  Tactic
	own     *wire.Header // nil until the liar's host has sent an update
	held    *wire.Frame  // until the next update has overtaken it
	laggard *wire.Frame  // the last update of the replica that is furthest behind
	present int64        // as that update tells
}

func (l *Updater) plotOf(c fields.Chooser, nonce uint64) *plot {
	if l.plots == nil {
		l.plots = map[uint64]*plot{}
	}
	if l.plots[nonce] == nil {
		l.plots[nonce] = &plot{tactic: fields.Pick(c, Tactics)}
	}
	return l.plots[nonce]
}

// Alter returns the frames to send in place of an update of the liar's host.
func (l *Updater) Alter(c fields.Chooser, f *wire.Frame) ([]*wire.Frame, Tactic) {
	u, err := subscription.DecodeUpdate(f)
	if err != nil {
		panic("unscripted: a host has sent a malformed update")
	}
	p := l.plotOf(c, u.Nonce)
	if p.own = &f.Header; c.Choose(8) == 0 {
		p.tactic = fields.Pick(c, Tactics)
	}
	l.forger.Rewrite(u, func(revisions []subscription.Revision) []subscription.Revision { return p.edit(c, revisions) })
	l.mutator.Observe(u)
	switch p.tactic {
	case silent:
		return nil, p.tactic
	case withoutEvents:
		u.Revisions = nil
	case withoutMarks:
		u.Mark = subscription.Mark{}
	case boasting:
		u.Mark.Through += 1 << c.Choose(20)
		u.Present = u.Mark.Through
	case mutating:
		l.mutator.Mutate(c, u)
	case colluding:
		if p.laggard != nil {
			return []*wire.Frame{Second(p.laggard, f.Header)}, p.tactic
		}
	}
	frames := []*wire.Frame{u.Frame(f.Header)}
	if p.held != nil {
		frames, p.held = append(frames, p.held), nil
	} else if p.tactic == overtaking {
		frames, p.held = nil, frames[0]
	}
	return frames, p.tactic
}

// edit changes the revisions of a sender, of which there is at least one.
func (p *plot) edit(c fields.Chooser, revisions []subscription.Revision) []subscription.Revision {
	r := &revisions[c.Choose(len(revisions))]
	at := c.Choose(len(r.Events))
	switch p.tactic {
	case forging:
		if len(r.Events[at].Previous) > 0 && c.Choose(2) == 0 {
			r.Events[at] = falsifyPrevious(r.Events[at])
		} else {
			r.Events[at] = Falsify(r.Events[at])
		}
	case inventing:
		last := revisions[len(revisions)-1]
		if c.Choose(2) == 0 {
			return append(revisions, subscription.Revision{Number: last.Number + 1, Events: last.Events})
		}
		r.Events = append(r.Events, r.Events[at])
	case omitting:
		r.Events = slices.Delete(r.Events, at, at+1)
	case swapping:
		slices.Reverse(r.Events)
		r.Events, revisions[0].Events = revisions[0].Events, r.Events
	}
	return revisions
}

// Overhear shows the liar an update of a correct replica. It returns a frame to send to the same subscriber, or nil.
func (l *Updater) Overhear(c fields.Chooser, f *wire.Frame) *wire.Frame {
	u, err := subscription.DecodeUpdate(f)
	if err != nil {
		return nil
	}
	p := l.plotOf(c, u.Nonce)
	if p.laggard != nil && p.laggard.Author != f.Author && p.present <= u.Present {
		return nil
	}
	if p.laggard, p.present = f, u.Present; p.tactic != colluding || p.own == nil {
		return nil
	}
	return Second(f, *p.own)
}

// Second returns another replica's update under the liar's header, so that two replicas seem to say the same.
func Second(f *wire.Frame, own wire.Header) *wire.Frame {
	u, err := subscription.DecodeUpdate(f)
	if err != nil {
		return wire.Encode(own, f.Body)
	}
	u.Serial = 1 << 62 // no request is newer
	return u.Frame(own)
}
