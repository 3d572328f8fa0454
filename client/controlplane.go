package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
)

// ControlPlane gives Tagma's own tools access to a client's links and routes. It is not
// for applications: its methods use internal types, and may change in any release.
type ControlPlane struct{ Client *Client }

// Group returns a client of one group's cluster keyspace that shares the links.
func (p ControlPlane) Group(id uint64) *Client {
	return &Client{shared: p.Client.bind(binding{keyspace: string(pbft.ClusterKeyspace), group: id}), borrowed: true}
}

// Read is Client.Read for an operation that is known to change nothing, so its errors are definite.
func (p ControlPlane) Read(ctx context.Context, op []byte) ([]byte, error) {
	out := p.Client.do(ctx, &call{op: op, read: true})
	return out.result, out.err
}

// Versions is Client.Versions that waits at most grace once a quorum has answered.
func (p ControlPlane) Versions(ctx context.Context, grace time.Duration) Versions {
	p.Client.settle(ctx)
	return p.Client.queryMembers(ctx, []byte(protocol.Query), grace)
}

// AwaitLinks waits until the first attempt to connect to each member has succeeded or failed,
// which takes seconds on a saturated link. It returns how long the slowest success took.
func (p ControlPlane) AwaitLinks(ctx context.Context) (slowest time.Duration) {
	p.Client.awaitPeers(ctx, (*peer).onFirstAttempt)
	for _, x := range p.Client.current().peers {
		slowest = max(slowest, time.Duration(x.setup.Load()))
	}
	return slowest
}

// Adopt adds a verified directory and epoch of group 0 to the routes.
func (p ControlPlane) Adopt(s *directory.Snapshot, root *directory.Epoch) {
	r := p.Client.router
	r.routing.Lock()
	defer r.routing.Unlock()
	r.table.Adopt(s, root)
	r.publish()
}

// Reachable returns the nodes that are connected, after a search if too few are.
func (p ControlPlane) Reachable(ctx context.Context) (nodes []route.Node) {
	c := p.Client
	c.settle(ctx)
	c.routing.Lock()
	defer c.routing.Unlock()
	for _, x := range c.pool.peers {
		if !x.scout() && (x.Connected() || x.failure.Load() == nil) {
			n := route.Node{ID: x.id}
			n.Key, n.Address = x.key, x.address
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Unreachable returns the error that explains why no node answers.
func (p ControlPlane) Unreachable() error {
	m := p.Client.current()
	refusing := slices.DeleteFunc(slices.Clone(m.peers), func(x *peer) bool { return x.Unwelcomed() == 0 })
	if len(refusing) >= m.cfg.Size().Weak() {
		return denied("the nodes refuse key %.16s: it was revoked or never added", p.Client.signer.Public())
	}
	return notDone("no node has answered: "+m.reachable(), m.unreached())
}

// Ask sends a message about a group to one node and returns its unverified answer. It
// fails at once if the node cannot be reached.
func (p ControlPlane) Ask(ctx context.Context, n route.Node, group uint64, m control.Message) (control.Message, error) {
	c := p.Client
	c.routing.Lock()
	x := c.pool.node(n)
	x.used = time.Now()
	c.routing.Unlock()
	for !x.Connected() {
		if why := x.failed().text; why != "" || !c.rest(ctx) {
			return nil, Refuse("see `tagma status`", "node %d at %s is not connected: %s", n.ID, x.address, why)
		}
	}
	return c.exchange(ctx, x.Link, group, m)
}

// exchange repeats a control message until the node answers, the link fails, ctx ends or
// the client's timeout has passed.
func (c *Client) exchange(ctx context.Context, link *transport.Link, group uint64, m control.Message) (control.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	id := exchangeID{link, rand.Uint64()}
	answer := make(chan control.Message, 1)
	c.exchanges.waiting.Store(id, answer)
	defer c.exchanges.waiting.Delete(id)
	frame := control.Packet{Group: group, Nonce: id.nonce, Body: m}.Frame(c.Config().Cluster).Raw()
	for pause := 3 * surveyRetry; link.Send(frame); pause *= 2 {
		for sent, waiting := time.Now(), true; waiting; waiting = c.expects(ctx, link, sent) {
			select {
			case a := <-answer:
				return a, nil
			case <-time.After(pause):
			case <-ctx.Done():
				return nil, notDone("the node did not answer in time", "see `tagma status`")
			case <-c.stop:
				return nil, errClosed
			}
		}
	}
	return nil, notDone("the node is not connected", "see `tagma status`")
}

// expects reports whether the answer to a question may be arriving on a link, so that asking
// again would only make it slower. A node gets at most half the time to the deadline.
func (r *router) expects(ctx context.Context, link *transport.Link, asked time.Time) bool {
	if end, ok := ctx.Deadline(); ok && time.Until(end) < time.Since(asked) {
		return false
	}
	r.routing.Lock()
	defer r.routing.Unlock()
	r.inbox.Arriving(r.arriving) // an idle router has no rounds
	return slices.ContainsFunc(r.pool.peers, func(p *peer) bool {
		return p.Link == link && p.inflow.Expects(uint64(r.now()), uint64(r.ticksAt(asked)), transport.MaxFrame)
	})
}

type exchangeID struct {
	link  *transport.Link
	nonce uint64
}

// exchanges routes control messages to the callers that wait for them.
type exchanges struct {
	waiting sync.Map // exchangeID to chan control.Message, of capacity 1
}

func (e *exchanges) deliver(link *transport.Link, p control.Packet) bool {
	answer, ok := e.waiting.LoadAndDelete(exchangeID{link, p.Nonce})
	if ok {
		answer.(chan control.Message) <- p.Body
	}
	return ok
}
