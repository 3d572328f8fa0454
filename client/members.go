package client

import (
	"cmp"
	"context"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/clusterdir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

// members is the group in one epoch, as this client knows it, and the links to
// it. A later epoch is another value: what it holds never changes.
type members struct {
	cfg   *pbft.Config
	conf  *placement.Configuration
	chain []*pbft.Closing       // what ended the epochs since the genesis
	links []*transport.Link     // by replica
	index map[transport.Key]int // replica by key
}

// join makes the links of an epoch, and takes those that stay from the one
// before, old; nil for the first.
func (c *Client) join(m, old *members) {
	m.links, m.index = make([]*transport.Link, len(m.conf.Nodes)), map[transport.Key]int{}
	for id, n := range m.conf.Nodes {
		m.index[transport.Key(n.Key)] = id
		if old != nil && old.conf.Nodes[id].Key == n.Key && old.conf.Nodes[id].Address == n.Address {
			m.links[id] = old.links[id]
			continue
		}
		if old != nil {
			old.links[id].Close()
			c.mu.Lock()
			c.failed[id], c.suspects[id] = "", false
			c.mu.Unlock()
		}
		m.links[id] = c.dial(id, n)
	}
	c.members.Store(m)
}

func (c *Client) dial(id int, n placement.Node) *transport.Link {
	return transport.Dial(transport.DialOptions{
		Address: cmp.Or(c.override[id], n.Address), Want: transport.Key(n.Key), Identity: c.identity, Inbox: c.inbox,
		Up:   func(*transport.Link) { c.linked(id, "") },
		Down: func(*transport.Link) { c.linked(id, "connection lost") },
		Event: func(e transport.Event) {
			if e.Kind == transport.RefusedKey {
				c.strange.Store(true)
			}
			if e.Kind != transport.DroppedFrames {
				c.linked(id, e.Kind.String()+": "+e.Reason)
			}
			if c.event != nil {
				c.event(e)
			}
		},
	})
}

// Members is the configuration of the newest epoch that this client has heard
// of. Each was certified by a quorum of the members before.
func (c *Client) Members() *placement.Configuration { return c.members.Load().conf }

// Closings is what ended the epochs since the genesis: whoever has the genesis
// can follow them to Members.
func (c *Client) Closings() []*pbft.Closing { return c.members.Load().chain }

// Change asks for a configuration that follows the present one, and returns
// once it is in force here. The change proves itself: see placement.Sign. The
// client must be one of the keyspace pbft.ClusterKeyspace.
func (c *Client) Change(ctx context.Context, next *placement.Configuration, by, owner auth.Signer) error {
	result, err := c.Do(ctx, placement.Sign(c.Config().Cluster, next, by, owner))
	if err != nil {
		return err
	}
	if err := placement.ParseResult(result); err != nil {
		return notDone("the group refuses the change: "+err.Error(), "look at `tagma node ls`")
	}
	if err := c.Await(ctx, func(m *placement.Configuration) bool { return m.Epoch >= next.Epoch }); err != nil {
		return &Error{Outcome: pbft.OutcomeUnknown, Cause: "the change is committed but not active yet, and may still take effect; " + c.reachable(), Next: "see `tagma node ls`", Err: err}
	}
	return nil
}

// Await asks the group for later epochs until one is as wanted, or ctx ends.
func (c *Client) Await(ctx context.Context, wanted func(*placement.Configuration) bool) error {
	ticker := time.NewTicker(askEpochs)
	defer ticker.Stop()
	for {
		m := c.members.Load()
		if wanted(m.conf) {
			return nil
		}
		probe := (&pbft.Probe{}).Frame(m.cfg).Raw() // who is in a later epoch answers with what ended this one
		for _, l := range m.links {
			l.Send(probe)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return notDone("the expected membership change did not happen; "+c.reachable(), "see `tagma status`")
		case <-c.stop:
			return errClosed
		}
	}
}

// askEpochs is the pause between two questions for later epochs.
const askEpochs = 100 * time.Millisecond

// elsewhere asks what ended this epoch when a replica seems to be in a later one.
func (l *loop) elsewhere(f *wire.Frame) {
	m := l.c.members.Load()
	if f.Cluster != m.cfg.Cluster || f.Group != m.cfg.Group || f.Epoch <= m.cfg.Epoch {
		return
	}
	l.askAll() // not only who says so: it may lie
}

// askAll asks whoever is connected for later epochs: those that are not may
// have been replaced.
func (l *loop) askAll() {
	if time.Since(l.askedAt) < askEpochs {
		return
	}
	l.askedAt = time.Now()
	m := l.c.members.Load()
	probe := (&pbft.Probe{}).Frame(m.cfg).Raw()
	for _, link := range m.links {
		l.sends.Send(link, probe)
	}
}

// after is m in the last epoch to which the closings lead, each certified by the
// members of the one before; first is the epoch that closings[0] ended.
func (m members) after(first uint64, closings []*pbft.Closing) *members {
	e := clusterdir.Epoch{Config: m.cfg, Members: m.conf, Chain: m.chain}.After(first, closings)
	m.cfg, m.conf, m.chain = e.Config, e.Members, e.Chain
	return &m
}

// follow goes on to later epochs, if there are any, and remembers them for the next
// client of this folder: in time none of the genesis' members may be left to ask.
func (l *loop) follow(e *pbft.Epochs) bool {
	old := l.c.members.Load()
	m := old.after(e.First, e.Closings)
	if m.cfg == old.cfg {
		return false
	}
	l.c.join(m, old)
	if l.c.folder != "" {
		WriteEpochs(l.c.folder, m.chain) // a folder that cannot be written costs the next client a question
	}
	for _, core := range append(l.over, l.core) {
		core.Follow(m.cfg)
	}
	clear(l.refusals)
	l.c.mu.Lock()
	for _, p := range l.c.probes {
		tell(p.news)
	}
	for _, q := range l.c.surveys {
		clear(q.answers)
		tell(q.news)
	}
	l.c.mu.Unlock()
	return true
}
