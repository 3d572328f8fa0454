package session

import (
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// An operation is sent only if its remaining time is so many usual latencies, or as long as it
// has waited. While load is shed, those with the wide margin go first.
const tightMargin, wideMargin = 2, 16

// backlog chooses which operation to send while the path holds requests back. It returns to
// its zero value whenever the queue is empty. A burst is sent in order.
type backlog struct {
	held     bool // a request had to wait for earlier ones
	shedding bool // an operation has then expired unsent
	blocked  bool // the queue, which may be long, is not searched until a request ends or a tick passes
}

func (b *backlog) block() { b.held, b.blocked = true, true }

// next returns the operation of the queue to send next, or -1.
func (b *backlog) next(queue []operation, now, usual message.Ticks) int {
	if !b.held {
		return 0
	}
	first := func(margin message.Ticks) int {
		return flow.NextInTime(queue, margin*usual, func(o operation) flow.Waiting[message.Ticks] { return flow.WaitingAt(now, o.queued, o.deadline) })
	}
	if b.shedding {
		if i := first(wideMargin); i >= 0 {
			return i
		}
	}
	return first(tightMargin)
}
