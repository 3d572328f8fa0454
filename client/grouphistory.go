package client

import (
	"context"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/transport"
)

// History returns the current epoch of the client's group with all earlier ones, which
// routes omit except for group 0. They are missing if no member supplies them.
func (p ControlPlane) History(ctx context.Context) *directory.Epoch {
	c := p.Client
	m := c.current()
	known := &directory.Epoch{Config: m.cfg, Members: m.conf, Chain: m.chain}
	c.routing.Lock()
	g := c.table.Group(m.cfg.Group)
	c.routing.Unlock()
	if g == nil || uint64(len(m.chain)) == m.cfg.Epoch {
		return known
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan *directory.Epoch, len(m.links))
	for _, link := range m.links {
		go func() { found <- c.followClosings(ctx, link, g.First(), m.cfg.Epoch) }()
	}
	for range m.links {
		if e := <-found; e.Members.Digest() == m.conf.Digest() { // retired keys can sign other chains
			return e
		}
	}
	return known
}

// followClosings advances towards an epoch for as long as one member's answers verify.
func (c *Client) followClosings(ctx context.Context, link *transport.Link, e *directory.Epoch, to uint64) *directory.Epoch {
	for at := e.Config.Epoch; at < to; at = e.Config.Epoch {
		answer, _ := c.exchange(ctx, link, e.Config.Group, &control.GetCheckpoint{Epoch: at})
		if x, ok := answer.(*control.Checkpoint); ok {
			e = e.After(at, x.Closings.List[:min(uint64(len(x.Closings.List)), to-at)])
		}
		if e.Config.Epoch == at {
			break
		}
	}
	return e
}
