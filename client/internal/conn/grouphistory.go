package conn

import (
	"context"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// History returns the current epoch of the keyspace's group with all earlier ones, which
// routes omit except for group 0. They are missing if no member supplies them.
func (s *Keyspace) History(ctx context.Context) *directory.Epoch {
	m := s.Members()
	known := &directory.Epoch{Config: m.Config, Members: m.Placement, Chain: m.chain}
	s.Router.routing.Lock()
	g := s.Router.table.Group(m.Config.Group)
	s.Router.routing.Unlock()
	if g == nil || uint64(len(m.chain)) == m.Config.Epoch {
		return known
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan *directory.Epoch, len(m.links))
	for _, link := range m.links {
		go func() { found <- s.followClosings(ctx, link, g.First(), m.Config.Epoch) }()
	}
	for range m.links {
		if e := <-found; e.Members.Digest() == m.Placement.Digest() { // retired keys can sign other chains
			return e
		}
	}
	return known
}

// followClosings advances towards an epoch for as long as one member's answers verify.
func (s *Keyspace) followClosings(ctx context.Context, link *transport.Link, e *directory.Epoch, to uint64) *directory.Epoch {
	for at := e.Config.Epoch; at < to; at = e.Config.Epoch {
		answer, _ := s.Exchange(ctx, link, e.Config.Group, &control.GetCheckpoint{Epoch: at})
		if x, ok := answer.(*control.Checkpoint); ok {
			e = e.After(at, x.Closings.List[:min(uint64(len(x.Closings.List)), to-at)])
		}
		if e.Config.Epoch == at {
			break
		}
	}
	return e
}

// CatchUp learns a group's later epochs from one member, and returns the newest.
func (s *Keyspace) CatchUp(ctx context.Context, from *Peer, cfg *message.Config) *message.Config {
	m, _ := s.Exchange(ctx, from.Link, cfg.Group, &control.GetCheckpoint{Epoch: cfg.Epoch})
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	if x, ok := m.(*control.Checkpoint); ok {
		s.Router.table.Follow(cfg.Group, x.Closings)
		s.Router.publish()
	}
	if g := s.Router.table.Group(cfg.Group); g != nil && g.Config.Cluster == cfg.Cluster {
		return g.Config
	}
	return cfg
}
