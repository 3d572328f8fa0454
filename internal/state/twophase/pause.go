package twophase

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// The longest times, in milliseconds, for which a snapshot stops a keyspace.
const (
	MaxPause = 2000   // its writes and new parts
	MaxDrain = 15_000 // only new parts: long enough for any lock to end, and for a pause after that

	pauseShare, drainShare = 5, 2 // each lasts for at most one part in so many of the time
	maxHolders             = 16
)

// pause is the last pause or drain of a keyspace, by the clocks.
type pause struct {
	began, until int64
	holders      []uint64 // tokens of the snapshots that share it; at most maxHolders
}

func (p *pause) Code(c *codec.Coder) {
	codec.Numbers(c, &p.began, &p.until)
	codec.List(c, &p.holders, maxHolders, codec.Number)
}

// left returns how long it lasts unless it is resumed, or 0.
func (p *pause) left(now int64) int64 {
	if len(p.holders) == 0 {
		return 0
	}
	return remaining(now, p.began, p.until)
}

// rest returns how long it is until the next may begin.
func (p *pause) rest(now, share int64) int64 {
	return remaining(now, p.began, p.began+share*(p.until-p.began))
}

func (p *pause) leave(token uint64, now int64) {
	if p.left(now) == 0 {
		return
	}
	if p.holders = slices.DeleteFunc(p.holders, func(t uint64) bool { return t == token }); len(p.holders) == 0 {
		p.until = max(p.began, now)
	}
}

// Paused reports whether writes and new parts must wait. Prepared parts still commit.
func (l *Ledger) Paused() bool { return l.PausedFor() > 0 }

// PausedFor returns the milliseconds for which the pause lasts unless it is resumed, or 0.
func (l *Ledger) PausedFor() int64 { return l.pause.left(l.Present) }

// Pause begins a pause, or joins the one that is running. It returns for how long that
// lasts or, if it reports false, when to try again.
func (l *Ledger) Pause(token uint64) (millis int64, paused bool) {
	return l.join(&l.pause, token, MaxPause, pauseShare)
}

// Drain is Pause for new parts alone. The locks then end while ordinary writes go on, which on a
// busy cluster, or after a client has stopped, takes longer than a pause may last.
func (l *Ledger) Drain(token uint64) (millis int64, draining bool) {
	return l.join(&l.drain, token, MaxDrain, drainShare)
}

func (l *Ledger) join(p *pause, token uint64, length, share int64) (millis int64, joined bool) {
	if p.left(l.Present) == 0 {
		if rest := p.rest(l.Present, share); rest > 0 {
			return rest, false
		}
		*p = pause{began: l.Present, until: l.Present + length}
		l.keepPauses()
	}
	if len(p.holders) < maxHolders && !slices.Contains(p.holders, token) {
		p.holders = append(p.holders, token)
	}
	return p.until - l.Present, true
}

// keepPauses keeps the ledger from being empty while a pause or a drain bars the next.
func (l *Ledger) keepPauses() {
	if max(l.pause.rest(l.Present, pauseShare), l.drain.rest(l.Present, drainShare)) > 0 {
		l.expireBy(l.Time + pauseShare*MaxPause)
	}
}

// Resume leaves a pause and a drain. Each ends with its last holder.
func (l *Ledger) Resume(token uint64) {
	l.pause.leave(token, l.Present)
	l.drain.leave(token, l.Present)
}
