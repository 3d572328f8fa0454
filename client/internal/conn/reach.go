package conn

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// Settle waits until the route is checked and every link is made or refused, or for a moment.
func (s *Keyspace) Settle(ctx context.Context) { s.awaitPeers(ctx, (*Peer).connecting) }

// awaitPeers waits until the route is checked and no member is pending.
func (s *Keyspace) awaitPeers(ctx context.Context, pending func(*Peer) bool) {
	select {
	case <-s.locate(ctx):
	case <-ctx.Done():
	}
	ticker := time.NewTicker(Tick)
	defer ticker.Stop()
	for {
		if !slices.ContainsFunc(s.Members().Peers, pending) {
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		case <-s.Router.stop:
			return
		}
	}
}

// AwaitLinks waits until the first attempt to connect to each member has succeeded or failed.
// It returns how long the slowest success took.
func (s *Keyspace) AwaitLinks(ctx context.Context) (slowest time.Duration) {
	s.awaitPeers(ctx, (*Peer).onFirstAttempt)
	for _, x := range s.Members().Peers {
		slowest = max(slowest, time.Duration(x.setup.Load()))
	}
	return slowest
}

// ReachableNodes returns the nodes that are connected, after a search if too few are.
func (s *Keyspace) ReachableNodes(ctx context.Context) (nodes []route.Node) {
	s.Settle(ctx)
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	for _, x := range s.Router.pool.peers {
		if !x.scout() && (x.Connected() || x.failure.Load() == nil) {
			n := route.Node{ID: x.id}
			n.Key, n.Address = x.key, x.address
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Unreachable reports whether the links to all replicas and possible coordinators have failed.
func (s *Keyspace) Unreachable(ctx context.Context) bool {
	if len(s.Router.coordinators) > 0 {
		return false
	}
	s.Settle(ctx)
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	return !slices.ContainsFunc(s.Router.pool.peers, func(p *Peer) bool { return p.Connected() || p.failed().text == "" })
}

// MayRefuseWrites reports whether a write will probably fail, because the known policy forbids it
// or the links to too many members have failed. It is a hint, and does not wait for the network.
func (s *Keyspace) MayRefuseWrites() bool {
	policy := s.Router.policy.Load()
	if policy == nil {
		return false
	} else if x := policy.Client(s.Router.Signer.Public()); x == nil || !x.May(s.Name, directory.Create) {
		return true
	}
	m, down := s.Members(), 0
	for _, p := range m.Peers {
		if !p.Connected() && !p.onFirstAttempt() {
			down++
		}
	}
	return len(s.Router.coordinators) == 0 && len(m.Peers)-down < m.Config.Size().Quorum()
}

// ExplainSilence returns the error that explains why no node answers.
func (s *Keyspace) ExplainSilence() error {
	m := s.Members()
	refusing := slices.DeleteFunc(slices.Clone(m.Peers), func(x *Peer) bool { return x.Unwelcomed() == 0 })
	if len(refusing) >= m.Config.Size().Weak() {
		return Denied("the nodes refuse key %.16s: it was revoked or never added", s.Router.Signer.Public())
	}
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	return notDone(s.Router.unreached(m), "no node has answered: "+m.Reachable())
}

// Isolated reports whether the router reaches fewer than a quorum of the members, and
// does not rely on a coordinator outside the group.
func (r *Router) Isolated(m *Members) bool {
	r.routing.Lock()
	defer r.routing.Unlock()
	count, _ := m.connected()
	return count < m.Config.Size().Quorum() && len(r.coordinators) == 0 && (count > 0 || len(r.pool.up()) == 0)
}
