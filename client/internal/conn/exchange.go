package conn

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/transport"
)

// Ask is Exchange with a node that may have no link yet. It fails at once if the node cannot be reached.
func (s *Keyspace) Ask(ctx context.Context, n route.Node, group uint64, m control.Message) (control.Message, error) {
	s.Router.routing.Lock()
	x := s.Router.pool.node(n)
	x.used = time.Now()
	s.Router.routing.Unlock()
	for !x.Connected() {
		if why := x.failed().text; why != "" || !s.Router.Rest(ctx) {
			return nil, advice.Refuse("see `tagma status`", "node %d at %s is not connected: %s", n.ID, x.address, why)
		}
	}
	return s.Exchange(ctx, x.Link, group, m)
}

// Exchange repeats a control message until the node answers, the link fails, ctx ends or
// the router's timeout has passed.
func (s *Keyspace) Exchange(ctx context.Context, link *transport.Link, group uint64, m control.Message) (control.Message, error) {
	return s.Router.exchange(ctx, link, s.Members().Config.Cluster, group, m)
}

func (r *Router) exchange(ctx context.Context, link *transport.Link, cluster wire.Digest, group uint64, m control.Message) (control.Message, error) {
	ctx, cancel := sshagent.WithTimeout(ctx, r.Timeout)
	defer cancel()
	id := questionID{kind: control.Kind, link: link, nonce: rand.Uint64()}
	q := r.questions.open(id, 1)
	defer r.questions.close(id)
	frame := control.Packet{Group: group, Nonce: id.nonce, Body: m}.Frame(cluster).Raw()
	for pause := 3 * repeatPause; link.Send(frame); pause *= 2 {
		for sent, waiting := time.Now(), true; waiting; waiting = r.Expects(ctx, link, sent) {
			select {
			case <-q.news:
				return r.questions.answers(q)[0].control, nil
			case <-time.After(pause):
			case <-ctx.Done():
				return nil, notDone("see `tagma status`", "the node did not answer in time")
			case <-r.stop:
				return nil, ErrClosed
			}
		}
	}
	return nil, notDone("see `tagma status`", "the node is not connected")
}

// Expects reports whether the answer to a question may be arriving on a link, so that asking
// again would only make it slower. A node gets at most half the time to the deadline.
func (r *Router) Expects(ctx context.Context, link *transport.Link, asked time.Time) bool {
	if end, ok := ctx.Deadline(); ok && time.Until(end) < time.Since(asked) {
		return false
	}
	r.routing.Lock()
	defer r.routing.Unlock()
	r.inbox.Arriving(r.arriving) // an idle router has no rounds
	return slices.ContainsFunc(r.pool.peers, func(p *Peer) bool {
		return p.Link == link && p.inflow.Expects(uint64(r.now()), uint64(r.ticksAt(asked)), transport.MaxFrame)
	})
}

// Receiving reports whether the bytes of a slow frame are arriving from any node.
func (r *Router) Receiving() bool {
	r.routing.Lock()
	defer r.routing.Unlock()
	r.inbox.Arriving(r.arriving) // an idle router has no rounds
	now := uint64(r.now())
	return slices.ContainsFunc(r.pool.peers, func(p *Peer) bool { return p.inflow.Expects(now, now, 0) })
}
