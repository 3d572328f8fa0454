package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// AcceptTentative asks the replicas for tentative replies besides the final ones. An operation may
// then be done before any replica has committed it. It has no effect after the first request.
func (c *Client) AcceptTentative() {
	if c.number == 0 {
		c.number, c.acked = message.TentativeBase, message.TentativeBase
	}
}

// receiveTentative keeps a replica's latest tentative reply.
func (c *Client) receiveTentative(from int, p *message.Reply, out *ClientEffects) {
	at := slices.IndexFunc(c.flight, func(f *flight) bool { return f.request.Number == p.Number })
	if at < 0 {
		return
	}
	if message.ResultDigest(p.Result) != p.Digest {
		c.accuse(from, out)
		return
	}
	f := c.flight[at]
	if f.tentative == nil {
		f.tentative = make([]*message.Reply, len(f.replies))
	}
	f.tentative[from] = p
	c.decideTentative(f, out)
}

// decideTentative ends a request if q replicas agree on its slot and result, each in a final reply or
// in a tentative one of the same view. Either a correct replica has then executed the slot, or q−f have
// a durable certificate of that view, so that every later view keeps the batch [I5].
func (c *Client) decideTentative(f *flight, out *ClientEffects) {
	for _, p := range f.tentative {
		if p == nil {
			continue
		}
		done, agreeing := *p, 0
		done.Status = message.Done
		for id, other := range f.tentative {
			same := other != nil && other.View == p.View && other.Seq == p.Seq && other.Digest == p.Digest
			if final := f.replies[id]; same || final != nil && matches(&done, final) {
				agreeing++
			}
		}
		if agreeing >= c.cfg.Size().Quorum() {
			c.judgeTentative(f, p, out)
			c.complete(f, &done, p.Result, out)
			return
		}
	}
}

// judgeTentative accuses the replicas that contradict f+1 others about one slot in one view. That a
// tentative reply differs from the final result shows nothing: a view change may have dropped it [I6].
func (c *Client) judgeTentative(f *flight, accepted *message.Reply, out *ClientEffects) {
	var agreeing, differing quorum.Set
	for id, p := range f.tentative {
		switch {
		case p == nil, p.View != accepted.View, p.Seq != accepted.Seq:
		case p.Digest == accepted.Digest:
			agreeing.Add(id)
		default:
			differing.Add(id)
		}
	}
	for id := range f.tentative {
		if differing.Has(id) && agreeing.Len() >= c.cfg.Size().Weak() {
			c.accuse(id, out)
		}
	}
}
