package session

import (
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// withdraw gives a request up that f+1 replicas have no room for. Others may
// hold it and order it, so the client has an empty request of the same number
// ordered: one of the two executes, and its result tells which.
func (c *Client) withdraw(f *flight, out *ClientEffects) {
	refusals := 0
	for _, p := range f.replies {
		if p != nil && p.Status == message.NoSpace {
			refusals++
		}
	}
	if refusals >= c.cfg.Size().Weak() {
		c.sendWithout(f, out)
	}
}

// Deny withdraws the request of an operation that the key may no longer make, and reports whether one is
// under way. The operation ends as not done, with the status Denied, unless it has executed already.
// The key must still have some right in the keyspace, or the replicas refuse the empty request too.
func (c *Client) Deny(token uint64, out *ClientEffects) bool {
	for _, f := range c.flight {
		if i := slices.IndexFunc(f.ops, func(o operation) bool { return o.token == token }); i >= 0 {
			f.ops[i].denied = true
			c.sendWithout(f, out)
			return true
		}
	}
	return false
}

func (c *Client) sendWithout(f *flight, out *ClientEffects) {
	if f.without != nil {
		return
	}
	q := f.request
	f.without = message.NewUnhashedRequest(c.cfg, c.sign, message.Request{Keyspace: q.Keyspace, Session: q.Session, Number: q.Number, Acked: q.Acked}, nil)
	f.odd, f.gap = (f.sent+1)%2, c.p.Retry
	c.transmit(f, out)
}

// withdrawn ends the operation of a request that never executes. Several are
// tried again, each alone: there may be room for some.
func (c *Client) withdrawn(f *flight, out *ClientEffects) {
	for _, o := range f.ops {
		switch {
		case o.token == 0:
		case o.denied:
			out.Done = append(out.Done, Completion{Token: o.token, Outcome: OutcomeNotDone, Status: message.Denied})
		case len(f.ops) > 1:
			o.alone = true
			c.queue = append(c.queue, o)
		default:
			out.Done = append(out.Done, Completion{Token: o.token, Outcome: OutcomeNotDone, Status: message.NoSpace})
		}
	}
}

// forgotten notes that a replica executed a request and keeps its result no more. Once f+1
// say so nobody correct need have it.
func (c *Client) forgotten(f *flight, from int, p *message.Reply, out *ClientEffects) {
	if f.forgot.Add(from); f.forgot.Len() >= c.cfg.Size().Weak() {
		c.complete(f, p, nil, out)
	}
}
