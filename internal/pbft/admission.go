package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Verdict is the result of admission control for one frame.
type Verdict uint8

// Verdicts.
const (
	VerdictAccept    Verdict = iota // the frame goes on to the next stage
	VerdictDuplicate                // it is already known, outdated, or of no use here
	VerdictThrottled                // its sender is over a rate limit or a quota, and may retry
	VerdictInvalid                  // it does not decode, or a signature in it is false
)

// Limits on what one peer may cost this replica. Each burst is the capacity of a
// token bucket, and each rate is what the bucket regains in one tick.
const (
	// Bytes retransmitted to the peer, and as many of requests that are forwarded to it.
	repairBurst = 8 << 20
	repairRate  = 256 << 10

	// Tokens for verifying its view-changes, and as many for its new-views.
	verifyBurst        = 20
	verifyRate         = 1
	tokensPerMessage   = 5
	signaturesPerToken = 16 // of a view-change, charged after they were checked
	proposalsPerToken  = 2  // of a new-view, charged in advance

	// Bytes of its view-changes and new-views that are decoded, per four members:
	// larger groups have longer certificates and fetch more of them.
	decodeBurst = 4 << 20
	decodeRate  = 64 << 10
	decodeFree  = 16 << 10 // shorter frames are not charged

	statusesPerTick = 4 // status requests that are answered
)

// tokenBucket is one limit of one peer.
type tokenBucket struct {
	flow.Bucket
	limit flow.Limit
}

// take refills the bucket and charges cost, unless the bucket is empty.
func (b *tokenBucket) take(now message.Ticks, cost int) Verdict {
	if !b.Take(uint64(now), b.limit, int64(cost)) {
		return VerdictThrottled
	}
	return VerdictAccept
}

// admission bounds the CPU time and bandwidth that each peer can take from this
// replica [I7]. Work is charged to the link that brought the frame and not to the
// author that the frame names, so a faulty peer cannot spend another's tokens.
// Throttling loses nothing: a correct peer retransmits, or asks another replica.
type admission struct {
	peers []peerLimits // by replica
}

type peerLimits struct {
	decode, viewChanges, newViews, repair, forward tokenBucket

	statusAt  message.Ticks // of its last status request
	statuses  int           // requests in that tick
	newViewAt message.Ticks // when a new-view that it signed was last verified, plus 1
}

func newAdmission(members int) admission {
	scale, verify := int64(max(members/4, 1)), tokenBucket{limit: flow.Limit{Burst: verifyBurst, Rate: verifyRate}}
	return admission{slices.Repeat([]peerLimits{{
		decode:      tokenBucket{limit: flow.Limit{Burst: scale * decodeBurst, Rate: scale * decodeRate}},
		viewChanges: verify,
		newViews:    verify,
		repair:      tokenBucket{limit: flow.Limit{Burst: repairBurst, Rate: repairRate}},
		forward:     tokenBucket{limit: flow.Limit{Burst: repairBurst, Rate: repairRate}},
	}}, members)}
}

// decode charges for decoding a frame. Frames that hold certificates take much
// longer to decode than others of their length, whether or not they are valid.
func (a *admission) decode(now message.Ticks, from int, f *wire.Frame) Verdict {
	if kind := message.Kind(f.Kind); kind != message.KindViewChange && kind != message.KindNewView || len(f.Raw()) < decodeFree {
		return VerdictAccept
	}
	return a.peers[from].decode.take(now, len(f.Raw()))
}

// viewChange charges for verifying a view-change that was not asked for.
func (a *admission) viewChange(now message.Ticks, from int) Verdict {
	return a.peers[from].viewChanges.take(now, tokensPerMessage)
}

// viewChangeChecked charges for the signatures in a view-change. If it was fetched
// because a new-view names it, the author of that new-view pays.
func (a *admission) viewChangeChecked(from, signatures int, fetchedFor *message.Message) {
	b := &a.peers[from].viewChanges
	if fetchedFor != nil {
		b = &a.peers[fetchedFor.Author()].newViews
	}
	b.Charge(int64(signatures / signaturesPerToken))
}

// newView charges for verifying a new-view. Each author gets one valid new-view a tick.
func (a *admission) newView(now message.Ticks, from, author, proposals int) Verdict {
	if a.peers[author].newViewAt == now+1 {
		return VerdictThrottled
	}
	return a.peers[from].newViews.take(now, tokensPerMessage+proposals/proposalsPerToken)
}

// newViewVerified uses up the author's new-view for this tick.
func (a *admission) newViewVerified(now message.Ticks, author int) {
	a.peers[author].newViewAt = now + 1
}

// status charges for answering a status request.
func (a *admission) status(now message.Ticks, from int) Verdict {
	p := &a.peers[from]
	if p.statusAt != now {
		p.statusAt, p.statuses = now, 0
	}
	if p.statuses++; p.statuses > statusesPerTick {
		return VerdictThrottled
	}
	return VerdictAccept
}

// repair charges for retransmitting a frame.
func (a *admission) repair(now message.Ticks, to int, f *wire.Frame) Verdict {
	return a.peers[to].repair.take(now, len(f.Raw()))
}

// forward charges for forwarding a request. The primary cannot use up these tokens with fetches.
func (a *admission) forward(now message.Ticks, to int, f *wire.Frame) Verdict {
	return a.peers[to].forward.take(now, len(f.Raw()))
}
