package pbft

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// scriptClient is a real session that waits for the result of request 1, which is the name of
// its batch. A nil one gets no replies.
type scriptClient struct {
	script   *script
	session  *session.Client
	accepted string // slot and result; empty until then
}

func newScriptClient(s *script) *scriptClient {
	c := &scriptClient{script: s, session: session.NewClient(s.cfg, session.ClientDefaults(), s.client, []byte("k"), message.SessionID{})}
	c.session.Submit(1, nil, 1<<30)
	c.session.Flush(&session.ClientEffects{})
	return c
}

// poll sends a replica's tentative reply, if it has one.
func (c *scriptClient) poll(h *scriptHost) {
	if c == nil || h.replica == nil {
		return
	}
	if slot, ok := h.replica.TakeTentative(); ok {
		c.answer(h.id, &slot.Ordered, message.Reply{Status: message.Tentative, View: slot.View})
	}
}

// answer replies for a batch, if that has request 1.
func (c *scriptClient) answer(from int, o *Ordered, p message.Reply) {
	if c != nil && slices.ContainsFunc(o.Requests, func(q *message.Request) bool { return q.Number == 1 }) {
		p.Seq = o.Seq
		c.receive(from, p, c.script.names[o.Digest])
	}
}

func (c *scriptClient) receive(from int, p message.Reply, batch string) {
	s, result := c.script, fmt.Sprintf("seq=%d %s", p.Seq, batch)
	if p.Status == message.Tentative {
		fmt.Fprintf(&s.out, "r%d -> client: tentative view=%d %s\n", from, p.View, result)
	} else {
		fmt.Fprintf(&s.out, "r%d -> client: final %s\n", from, result)
		if c.accepted != "" && c.accepted != result {
			s.t.Fatalf("I5: the client has accepted %s, and r%d executes %s", c.accepted, from, result)
		}
	}
	var w wire.Writer
	var e session.ClientEffects
	message.EncodeResults(&w, []byte(batch))
	p.Number, p.Full, p.Result, p.Digest = 1, true, w.B, message.ResultDigest(w.B)
	c.session.Receive(from, &p, &e)
	for _, d := range e.Done {
		c.accepted = fmt.Sprintf("seq=%d %s", d.Seq, d.Result)
		fmt.Fprintf(&s.out, "client accepts %s\n", c.accepted)
	}
	for _, a := range e.Accused {
		fmt.Fprintf(&s.out, "client accuses r%d\n", a.Replica)
	}
}
