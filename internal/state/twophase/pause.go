package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

const (
	// MaxPause is the longest time, in milliseconds, for which a snapshot stops a keyspace's writes.
	MaxPause = 2000

	pauseShare = 5 // a keyspace is paused for at most one part in so many of the time
	pauseCycle = pauseShare * MaxPause
	maxHolders = 16
)

// pause is the last one of a keyspace, by the clocks.
type pause struct {
	began, until int64
	holders      []uint64 // tokens of the snapshots that share it; at most maxHolders
}

func (p *pause) Code(c *codec.Coder) {
	codec.Numbers(c, &p.began, &p.until)
	codec.List(c, &p.holders, maxHolders, codec.Number)
}

// rest returns how long it is until the next pause may begin.
func (p *pause) rest(now int64) int64 { return remaining(now, p.began+pauseShare*(p.until-p.began)) }

// Paused reports whether writes and new parts must wait. Prepared parts still commit.
func (l *Ledger) Paused() bool { return l.PausedFor() > 0 }

// PausedFor returns the milliseconds for which the pause lasts unless it is resumed, or 0.
func (l *Ledger) PausedFor() int64 {
	if len(l.pause.holders) == 0 {
		return 0
	}
	return remaining(l.Present, l.pause.until)
}

// Pause begins a pause, or joins the one that is running. It returns for how long that
// lasts or, if it reports false, when to try again.
func (l *Ledger) Pause(token uint64) (millis int64, paused bool) {
	p := &l.pause
	if !l.Paused() {
		if rest := p.rest(l.Present); rest > 0 {
			return rest, false
		}
		*p = pause{began: l.Present, until: l.Present + MaxPause}
		l.expireBy(l.Time + pauseCycle) // until then the ledger is not empty
	}
	if len(p.holders) < maxHolders && !slices.Contains(p.holders, token) {
		p.holders = append(p.holders, token)
	}
	return p.until - l.Present, true
}

// Resume leaves a pause, which ends with its last holder.
func (l *Ledger) Resume(token uint64) {
	if p := &l.pause; l.Paused() {
		if p.holders = slices.DeleteFunc(p.holders, func(t uint64) bool { return t == token }); len(p.holders) == 0 {
			p.until = max(p.began, l.Present)
		}
	}
}
