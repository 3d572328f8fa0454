package gateway

import (
	"cmp"
	"log/slog"
	"sync/atomic"
	"time"
)

// limitQuiet is how long nobody must have met a limit before it is logged again.
const limitQuiet = 10 * time.Minute

// limitLog counts how often clients meet each limit, and logs when they begin to.
type limitLog struct {
	log     *slog.Logger
	refused [limits]atomic.Uint64 // newcomers: calls, connections and tokens
	evicted [limits]atomic.Uint64 // connections and tokens that had to make room
	last    [limits]atomic.Pointer[time.Time]
}

func newLimitLog(log *slog.Logger) *limitLog {
	return &limitLog{log: cmp.Or(log, slog.New(slog.DiscardHandler))}
}

func (x *limitLog) refuse(l limit) {
	x.refused[l].Add(1)
	x.met(l)
}

func (x *limitLog) evict(l limit) {
	x.evicted[l].Add(1)
	x.met(l)
}

func (x *limitLog) met(l limit) {
	if last := x.last[l].Swap(new(time.Now())); last == nil || time.Since(*last) >= limitQuiet {
		x.log.Warn(l.String(), "limit", limitNames[l].label, "next", limitNames[l].next)
	}
}
