package holdings

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// archivedLogs is the default length of the archive of executed slots, in units of L.
const archivedLogs = 16

// checkContent requires a reason for each request: a quorum has prepared it, it is pending
// within its client's quota, it is in one of 2 W proposals, or it awaits the next sweep.
func (in *inventory) checkContent(certified map[wire.Digest]bool) {
	p, n := in.cfg.Params, len(in.cfg.Members)
	rest := make(map[wire.Digest]*message.Request, len(in.requests))
	for _, q := range in.requests {
		rest[q.Frame().Digest()] = q
	}
	proposed, agreed := map[wire.Digest][]wire.Digest{}, 0
	for _, f := range in.frames {
		switch {
		case message.Kind(f.Kind) != message.KindBatch:
		case certified[f.Digest()]:
			agreed++
			for _, d := range in.requestsOf(f) {
				delete(rest, d)
			}
		default:
			proposed[f.Digest()] = in.requestsOf(f)
		}
	}
	in.limit(agreed, (archivedLogs+4+n)*int(p.Log)+n*message.MaxClaims, "prepared batches")
	in.limit(len(proposed), int(2*p.Log+2*p.Window)+n*message.MaxClaims, "batches that no quorum has prepared")

	pending := in.takePending(rest)
	var batches [][]wire.Digest
	for _, d := range sortedKeys(proposed) {
		batches = append(batches, proposed[d])
	}
	slices.SortStableFunc(batches, func(a, b []wire.Digest) int { return cmp.Compare(total(rest, b), total(rest, a)) })
	for i, batch := range batches {
		for _, d := range batch {
			delete(pending, d) // a peer's reserved place is free again once its request is proposed
			if i < int(2*p.Window) {
				delete(rest, d)
			}
		}
	}
	in.limit(total(rest, sortedKeys(rest)), p.ClientSize, "bytes of requests that are neither pending nor proposed")
	in.checkQuotas(pending)
}

func (in *inventory) requestsOf(batch *wire.Frame) []wire.Digest {
	m, err := message.Decode(in.cfg, batch)
	if err != nil {
		in.limit(len(batch.Raw()), 0, "bytes of a batch that is not valid in its epoch")
		return nil
	}
	b, _ := m.Batch()
	return b.Requests
}

// takePending removes and returns the requests whose numbers are pending.
func (in *inventory) takePending(held map[wire.Digest]*message.Request) map[wire.Digest]*message.Request {
	pending := map[wire.Digest]*message.Request{}
	for _, d := range sortedKeys(held) {
		if in.core.Holds(held[d]) {
			pending[d] = held[d]
			delete(held, d)
		}
	}
	return pending
}

// checkQuotas charges pending requests to their clients. The largest may have the places that are
// reserved for peers. A primary also takes one quota from each peer, and keeps it into the next view.
// Discarded requests that have the number of a pending one make up another.
func (in *inventory) checkQuotas(pending map[wire.Digest]*message.Request) {
	order, each := sortedKeys(pending), map[auth.PublicKey]int{}
	slices.SortStableFunc(order, func(a, b wire.Digest) int { return cmp.Compare(size(pending[b]), size(pending[a])) })
	order = order[min(len(order), len(in.cfg.Members)):]
	for _, d := range order {
		each[pending[d].Client] += size(pending[d])
	}
	p := in.cfg.Params
	for _, client := range sortedKeys(each) {
		in.limit(each[client], (len(in.cfg.Members)+1)*p.ClientSize, "bytes of requests for client %x", client[:4])
	}
	in.limit(total(pending, order), p.PendingSize+p.ClientSize, "bytes of pending requests")
}

func size(q *message.Request) int { return len(q.Frame().Raw()) }

// total returns the bytes of those named requests that are held.
func total(held map[wire.Digest]*message.Request, named []wire.Digest) (sum int) {
	for _, d := range named {
		if q := held[d]; q != nil {
			sum += size(q)
		}
	}
	return sum
}
