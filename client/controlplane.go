package client

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft"
)

// ControlPlane gives Tagma's own servers and tools access to a client's links and routes, and to the
// operations that administer a cluster. Applications do not need it: its methods use internal
// types, and may change in any release. Use the tagma command to operate a cluster.
type ControlPlane struct{ Client *Client }

// ControlPlane returns the part of c that is for Tagma's own servers and tools.
func (c *Client) ControlPlane() ControlPlane { return ControlPlane{c} }

// Soon is ctx for operations that each take no longer than the client's timeout, whatever the
// deadline of ctx. An operation that waits, unsent, behind others of this client gets the
// timeout anew whenever one of them is answered, up to the deadline of ctx.
func (p ControlPlane) Soon(ctx context.Context) context.Context { return p.Client.soon(ctx) }

// FanOut returns the client for so many calls that one caller makes at the same time. Their answers
// then delay no later call, for which the client would otherwise expect as many callers to return.
func (p ControlPlane) FanOut(calls int) *Client { return p.Client.fanOut(calls) }

// ReadQuery is Client.Read for a query of package service, which replicas may run in their workers.
func (p ControlPlane) ReadQuery(ctx context.Context, op []byte) ([]byte, error) {
	out := p.Client.current().conn.Do(ctx, &conn.Call{Op: op, Read: true, MayWrite: true, Query: true})
	return out.Result, out.Err
}

// CheckVersion returns the error that all calls get if the cluster's protocol version is too old for this program.
// It returns nil if ctx ends before that is known.
func (p ControlPlane) CheckVersion(ctx context.Context) error { return p.Client.conn.CheckVersion(ctx) }

// Group returns a client of one group's cluster keyspace that shares the links.
func (p ControlPlane) Group(id uint64) *Client {
	return p.Client.bind(conn.Binding{Keyspace: string(pbft.ClusterKeyspace), Group: id})
}

// Read is Client.Read for an operation that is known to change nothing, so its errors are definite.
func (p ControlPlane) Read(ctx context.Context, op []byte) ([]byte, error) {
	out := p.Client.conn.Do(ctx, &conn.Call{Op: op, Read: true})
	return out.Result, out.Err
}

// DiscardHorizons makes later stale reads include every write that is done by now. It precedes the acknowledgement
// of a write for which the client has had no reply.
func (p ControlPlane) DiscardHorizons() { p.Client.conn.Router.DiscardHorizons() }

// VersionsWithin is Versions that waits at most grace once a quorum has answered.
func (p ControlPlane) VersionsWithin(ctx context.Context, grace time.Duration) Versions {
	p.Client.conn.Settle(ctx)
	return versionsOf(p.Client.conn.Query(ctx, []byte(protocol.Query), grace))
}

// Query puts a question about the process to every member, as Versions does, and returns the answer
// that f+1 of them give. It waits until a quorum has answered, and returns nil if there is no such answer.
func (p ControlPlane) Query(ctx context.Context, op []byte) []byte {
	c, votes := p.Client.conn, map[string]int{}
	c.Settle(ctx)
	answers := c.Query(ctx, op, 0)
	for _, a := range answers {
		if a.Read == nil || len(a.Read.Items) != 1 {
			continue
		}
		result := a.Read.Items[0].Result
		if votes[string(result)]++; len(result) > 0 && votes[string(result)] >= quorum.Size(len(answers)).Weak() {
			return result
		}
	}
	return nil
}

// AwaitLinks waits until the first attempt to connect to each member has succeeded or failed,
// which takes seconds on a saturated link. It returns how long the slowest success took.
func (p ControlPlane) AwaitLinks(ctx context.Context) (slowest time.Duration) {
	return p.Client.conn.AwaitLinks(ctx)
}

// Key returns the client's public key.
func (p ControlPlane) Key() auth.PublicKey { return p.Client.conn.Router.Signer.Public() }

// Timeout returns how long an operation may take if its context has no deadline.
func (p ControlPlane) Timeout() time.Duration { return p.Client.conn.Router.Timeout }

// KeyspaceName returns the name of the client's keyspace.
func (p ControlPlane) KeyspaceName() string { return string(p.Client.conn.Name) }

// Adopt adds a verified directory and epoch of group 0 to the routes.
func (p ControlPlane) Adopt(s *directory.Snapshot, root *directory.Epoch) {
	p.Client.conn.Router.Adopt(s, root)
}

// Reachable returns the nodes that are connected, after a search if too few are.
func (p ControlPlane) Reachable(ctx context.Context) (nodes []route.Node) {
	return p.Client.conn.ReachableNodes(ctx)
}

// Unreachable returns the error that explains why no node answers.
func (p ControlPlane) Unreachable() error { return p.Client.conn.ExplainSilence() }

// Ask sends a message about a group to one node and returns its unverified answer. It
// fails at once if the node cannot be reached.
func (p ControlPlane) Ask(ctx context.Context, n route.Node, group uint64, m control.Message) (control.Message, error) {
	return p.Client.conn.Ask(ctx, n, group, m)
}

// History returns the current epoch of the client's group with all earlier ones, which
// routes omit except for group 0. They are missing if no member supplies them.
func (p ControlPlane) History(ctx context.Context) *directory.Epoch {
	return p.Client.conn.History(ctx)
}
