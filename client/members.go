package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
)

// members is the group in one epoch, as this client knows it, and the links to
// it. A later epoch is another value: what it holds never changes.
type members struct {
	cfg   *pbft.Config
	conf  *placement.Configuration
	chain []*pbft.Closing   // what ended the epochs since the genesis; complete only for group 0
	ids   []int             // node ID by seat, or -1
	peers []*peer           // by seat
	links []*transport.Link // of peers

	// Guarded by router.routing.
	guessed bool // the directory has not confirmed ids
	used    time.Time
	askedAt time.Time // for later epochs
}

// membersOf returns a group's members, and dials those that have no link yet.
func (r *router) membersOf(g *route.Group) *members {
	m := r.groups[g.Config.Group]
	if m == nil || m.cfg != g.Config || !slices.Equal(m.ids, g.Nodes) {
		m = &members{cfg: g.Config, conf: g.Members, chain: g.Chain, ids: g.Nodes, used: time.Now()}
		for seat, n := range g.Members.Nodes {
			p := r.pool.node(route.Node{ID: g.Nodes[seat], Node: n})
			m.peers, m.links = append(m.peers, p), append(m.links, p.Link)
		}
		r.groups[g.Config.Group] = m
	}
	m.guessed = g.Guessed
	return m
}

// current returns the members to which the keyspace is routed now.
func (s *shared) current() *members {
	if s.resolved.Load() == s.generation.Load() {
		return s.members.Load()
	}
	s.routing.Lock()
	defer s.routing.Unlock()
	m := s.resolve()
	m.used = time.Now()
	return m
}

// resolve is current for a caller that holds routing.
func (s *shared) resolve() *members {
	m := s.membersOf(s.path.Group())
	s.members.Store(m)
	s.resolved.Store(s.generation.Load())
	return m
}

// connected counts the links that are made, and reports whether no other is
// likely to follow at once.
func (m *members) connected() (count int, settled bool) {
	settled = !slices.ContainsFunc(m.peers, (*peer).connecting)
	for _, p := range m.peers {
		if p.Connected() {
			count++
		}
	}
	return count, settled
}

// failing counts the links that have been failing in one way for at least so long.
func (m *members) failing(kind transport.Kind, atLeast time.Duration) (count int) {
	for _, p := range m.peers {
		if f := p.failed(); f.kind == kind && time.Since(f.since) >= atLeast && (kind != transport.Unwelcome || p.Unwelcomed() > 1) {
			count++
		}
	}
	return count
}

// reachable says in words which replicas are connected, and why not the others.
func (m *members) reachable() string {
	var why []string
	for seat, p := range m.peers {
		name := fmt.Sprint("replica ", m.ids[seat])
		if m.ids[seat] < 0 {
			name = "a new replica"
		}
		if !p.Connected() {
			why = append(why, fmt.Sprintf("%s at %s: %s", name, p.address, cmp.Or(p.failed().text, "still connecting")))
		}
	}
	up := len(m.peers) - len(why)
	text := fmt.Sprintf("%d of %d replicas are connected", up, len(m.peers))
	if m.cfg.Group != 0 {
		text += fmt.Sprint(" in group ", m.cfg.Group)
	}
	if quorum := m.cfg.Size().Quorum(); up < quorum {
		text += fmt.Sprintf(", but %d are needed", quorum)
	}
	if len(why) > 0 {
		text += " (" + strings.Join(why[:min(len(why), 4)], ", ") + ")"
	}
	return text
}

// unreached is what to do if fewer than f+1 replicas are connected.
func (m *members) unreached() string {
	if m.failing(transport.RefusedKey, 0) >= m.cfg.Size().Weak() {
		return "their keys do not match this client directory: copy the file " + files.EpochsFile + " from an up-to-date client directory or, if the cluster was rebuilt (tagma recover quorum), ask its operator for the new client directory"
	}
	return "start the nodes, or see `tagma status`"
}

// NodeIDs returns the node ID of each seat of Members, or -1 for a newcomer whose ID the
// client has not learned yet. Probes, surveys, versions and evidence are indexed by seat.
func (c *Client) NodeIDs() []int { return slices.Clone(c.current().ids) }

// Members is the configuration of the newest epoch that this client has heard
// of. Each was certified by a quorum of the members before.
func (c *Client) Members() *placement.Configuration { return c.current().conf }

// Closings is what ended the epochs of group 0 since the genesis: whoever has the genesis
// can follow them to that group's members.
func (c *Client) Closings() []*pbft.Closing {
	c.routing.Lock()
	defer c.routing.Unlock()
	return c.table.Group(0).Chain
}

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
		m := c.current()
		if wanted(m.conf) {
			return nil
		}
		c.locate(ctx)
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

// askEpochs asks whoever is connected for later epochs: those that are not may
// have been replaced.
func (r *router) askEpochs(m *members) {
	if time.Since(m.askedAt) < askEpochs {
		return
	}
	m.askedAt = time.Now()
	probe := (&pbft.Probe{}).Frame(m.cfg).Raw()
	for _, link := range m.links {
		r.sends.Send(link, probe)
	}
}
