package client

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Probe is what one replica says of itself when it is asked.
type Probe struct {
	ID        int             // the seat; see ControlPlane.NodeIDs
	Connected bool            // a link is made
	Failure   string          // why not, if that is known
	Report    *message.Report // nil: it did not answer in time
	After     time.Duration   // how long the answer took
}

// Probe asks every replica for a report and waits until all that are connected
// have answered or ctx ends. Nobody should believe a report alone.
func (c *Client) Probe(ctx context.Context) []Probe {
	c = c.current()
	c.conn.Settle(ctx)
	return probesOf(c.conn.Probe(ctx, nil))
}

func probesOf(answers []conn.Answer) []Probe {
	probes := make([]Probe, len(answers))
	for seat, a := range answers {
		probes[seat] = Probe{ID: seat, Connected: a.Sent, Failure: a.Failure, Report: a.Report, After: a.After}
	}
	return probes
}

// Answer is what one replica replied to an operation that was put to all.
type Answer struct {
	Reply    *message.Reply // its first outcome, or that it has no space; nil: none came in time
	Disputed bool           // it said two different things, or sent a result that its digest denies
	After    time.Duration  // from the first sending until it came
}

// Survey has operations executed one after the other in a session of its own
// and collects every replica's answer, not just the first f+1: [operation][replica].
// For each it waits until all connected replicas have answered, or for a
// second after f+1 have said the same, at most until ctx ends.
func (c *Client) Survey(ctx context.Context, ops ...[]byte) [][]Answer {
	c = c.current()
	c.conn.Settle(ctx)
	out := make([][]Answer, len(ops))
	for i, answers := range c.conn.Survey(ctx, ops) {
		for _, a := range answers {
			out[i] = append(out[i], Answer{Reply: a.Reply, Disputed: a.Disputed, After: a.After})
		}
	}
	return out
}

// Agreed is the outcome that at least weak replicas vouch for, and the
// replicas that said otherwise; nil if there is none yet.
func Agreed(answers []Answer, weak int) (agreed *message.Reply, liars []int) {
	replies := make([]conn.Answer, len(answers))
	for seat, a := range answers {
		replies[seat] = conn.Answer{Reply: a.Reply, Disputed: a.Disputed}
	}
	return conn.Agreed(replies, weak)
}
