package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A group that orders more than lightRate operations in a tick, beyond a burst, is busy. It waits for
// its commits, because a second execution and reply would cost throughput.
const (
	lightRate  = 1
	lightBurst = 16
)

// fastPath decides which slots a replica answers tentatively (docs/internals/protocol/normal-case.md).
type fastPath struct {
	load    flow.Bucket  // of ordered operations
	seq     message.Seq  // the last slot that got tentative replies
	view    message.View // in which it did
	replies uint64       // sent so far
}

func countOperations(requests []*message.Request) (n int64) {
	for _, q := range requests {
		n += int64(max(q.Count, 1))
	}
	return n
}

// executed observes a committed batch.
func (p *fastPath) executed(now message.Ticks, o *pbft.Ordered) {
	p.load.Overdraw(uint64(now), lightRate, countOperations(o.Requests), 4*lightBurst)
}

// admits reports whether the group has time to execute a slot twice.
func (p *fastPath) admits(now message.Ticks, s *pbft.TentativeSlot) bool {
	return p.load.Refill(uint64(now), lightRate)+countOperations(s.Requests) <= lightBurst
}

// replyTentatively answers the requests of the next slot, if that only waits for Commits. The final
// replies follow in any case, so no client waits for a retransmission because of these.
func (h *Host) replyTentatively() {
	if !h.o.Tentative || h.replica == nil || h.diverged() || !h.exec.Has(protocol.TentativeReplies) {
		return
	}
	s, ok := h.replica.TakeTentative()
	if !ok || !h.fast.admits(h.now, &s) || !slices.ContainsFunc(s.Requests, (*message.Request).AcceptsTentative) {
		return
	}
	urgent := func(q *message.Request) bool { return !h.local.Renews(q) }
	if len(s.Requests) > 1 && !slices.ContainsFunc(s.Requests, urgent) {
		return // renewals that have waited for each other are in no hurry
	}
	h.ahead.Batch(h.state.Rows, s.Requests)
	for _, r := range h.exec.Tentative(&s.Ordered) {
		if r.Request.AcceptsTentative() && len(r.Result) <= message.ShortResult {
			r.Status, r.View = message.Tentative, s.View
			h.outbox.ToClient(r.Request.Client, r.Frame(h.cfg, h.self))
			h.fast.seq, h.fast.view = s.Seq, s.View
			h.fast.replies++
		}
	}
}

// awaitsCommit reports whether this replica has answered a write in its view that its state lacks.
func (h *Host) awaitsCommit() bool {
	return uint64(h.fast.seq) > h.state.Seq && h.fast.view == h.replica.View()
}

// TentativeReplies counts the replies that this replica has sent before their slot committed.
func (p Plane) TentativeReplies() uint64 { return p.h.fast.replies }
