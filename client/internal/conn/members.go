package conn

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/transport"
)

// Members is the group in one epoch, as this client knows it, and the links to
// it. A later epoch is another value: what it holds never changes.
type Members struct {
	Config    *message.Config
	Placement *placement.Configuration
	IDs       []int   // node ID by seat, or -1
	Peers     []*Peer // by seat

	chain []*message.Closing // what ended the epochs since the genesis; complete only for group 0
	links []*transport.Link  // of Peers

	serving atomic.Bool // the group has answered a call, and the client has had a link to one of them ever since

	// Guarded by Router.routing.
	guessed  bool // the directory has not confirmed IDs
	used     time.Time
	askAt    time.Duration  // from when on it may be asked for later epochs again, by Router.elapsed
	askPause time.Duration  // the last pause between two such questions
	timing   session.Timing // shared by the sessions, each of which may have few samples
	window   session.SharedWindow
	recency  *session.Recency // one for all values of a group, so that no write is lost between two
	latency  groupLatency
	reads    uint64 // that were started
	pinged   bool   // for the sake of those
}

// membersOf returns a group's members, and dials those that have no link yet.
func (r *Router) membersOf(g *route.Group) *Members {
	m := r.groups[g.Config.Group]
	if m == nil || m.Config != g.Config || !slices.Equal(m.IDs, g.Nodes) || r.pool.outdated(m) {
		serving := m != nil && m.serving.Load()
		recency := new(session.Recency)
		if m != nil {
			recency = m.recency
		}
		m = &Members{Config: g.Config, Placement: g.Members, chain: g.Chain, IDs: g.Nodes, used: time.Now(), recency: recency}
		m.serving.Store(serving)
		for seat, n := range g.Members.Nodes {
			p := r.pool.node(route.Node{ID: g.Nodes[seat], Node: n})
			m.Peers, m.links = append(m.Peers, p), append(m.links, p.Link)
		}
		r.groups[g.Config.Group] = m
	}
	m.guessed = g.Guessed
	return m
}

// Members returns the members to which the keyspace is routed now.
func (s *Keyspace) Members() *Members {
	if s.resolved.Load() == s.Router.generation.Load() {
		return s.members.Load()
	}
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	m := s.resolve()
	m.used = time.Now()
	return m
}

// resolve is Members for a caller that holds routing.
func (s *Keyspace) resolve() *Members {
	m := s.Router.membersOf(s.path.Group())
	s.members.Store(m)
	s.resolved.Store(s.Router.generation.Load())
	return m
}

// connected counts the links that are made, and reports whether the client should go on without the others.
//
// It goes on once it has a quorum, and until then waits for the links that are likely to follow at once. A newcomer also waits
// while f+1 members, so at least one correct one, say that they are busy: to go around them through other nodes would cost
// them more than to admit it. A client that they are serving already may have leases to keep, and waits only briefly.
//
// A newcomer that lacks CPU time waits even with a quorum, because it has probably not read the other handshakes yet.
// The members that its first requests missed would have to fetch them from their peers.
func (m *Members) connected() (count int, settled bool) {
	settled = !slices.ContainsFunc(m.Peers, (*Peer).connecting)
	waiting := 0
	for _, p := range m.Peers {
		if p.Connected() {
			count++
		} else if p.keptWaiting() {
			waiting++
		}
	}
	if count == 0 {
		m.serving.Store(false)
	}
	size, serving := m.Config.Size(), m.serving.Load()
	if count >= size.Quorum() {
		return count, serving || !slices.ContainsFunc(m.Peers, (*Peer).heldUpHere)
	}
	return count, settled && (waiting < size.Weak() || serving)
}

// failing counts the links that have been failing in one way for at least so long.
func (m *Members) failing(kind transport.Kind, atLeast time.Duration) (count int) {
	for _, p := range m.Peers {
		if f := p.failed(); f.kind == kind && time.Since(f.since) >= atLeast && (kind != transport.Unwelcome || p.Unwelcomed() > 1) {
			count++
		}
	}
	return count
}

// Reachable says in words which replicas are connected, and why not the others.
func (m *Members) Reachable() string {
	var why []string
	for seat, p := range m.Peers {
		name := fmt.Sprint("replica ", m.IDs[seat])
		if m.IDs[seat] < 0 {
			name = "a new replica"
		}
		if !p.Connected() {
			why = append(why, fmt.Sprintf("%s at %s: %s", name, p.address, cmp.Or(p.failed().text, "still connecting")))
		}
	}
	up := len(m.Peers) - len(why)
	text := fmt.Sprintf("%d of %d replicas are connected", up, len(m.Peers))
	if m.Config.Group != 0 {
		text += fmt.Sprint(" in group ", m.Config.Group)
	}
	if quorum := m.Config.Size().Quorum(); up < quorum {
		text += fmt.Sprintf(", but %d are needed", quorum)
	}
	if len(why) > 0 {
		text += " (" + strings.Join(why[:min(len(why), 4)], ", ") + ")"
	}
	return text
}

// lacksQuorum reports whether the links to so many members have failed that the others are no quorum.
func (m *Members) lacksQuorum() bool {
	left := len(m.Peers)
	for _, p := range m.Peers {
		if !p.Connected() && p.failed().text != "" {
			left--
		}
	}
	return left < m.Config.Size().Quorum()
}

// unreached is what to do if fewer than f+1 replicas are connected.
func (m *Members) unreached() string {
	if m.failing(transport.RefusedKey, 0) >= m.Config.Size().Weak() {
		return "their keys do not match this client directory: copy the file " + files.EpochsFile + " from an up-to-date client directory or, if the cluster was rebuilt (tagma restore or recover quorum) without this key, ask its operator for the new client directory"
	}
	if m.failing(transport.AtCapacity, 0)+m.failing(transport.TooManyConnections, 0) >= m.Config.Size().Weak() {
		return "close other clients or try again later, or have the operators raise the nodes' memory budget or limit on open files"
	}
	if m.failing(transport.Overloaded, 0)+m.failing(transport.TooManyConnections, 0) >= m.Config.Size().Weak() {
		return "try again later, or have the operators add CPUs; see `tagma doctor`"
	}
	return "start the nodes, or see `tagma status`"
}

// The pause between two questions for later epochs.
const askEpochs, maxAskEpochs = 100 * time.Millisecond, time.Second

// askEpochs asks whoever is connected for later epochs: those that are not may
// have been replaced.
func (r *Router) askEpochs(m *Members) {
	now := r.elapsed()
	if now < m.askAt {
		return
	}
	if now > m.askAt+maxAskEpochs {
		m.askPause = 0
	}
	m.askPause = flow.Backoff(m.askPause, askEpochs, maxAskEpochs)
	m.askAt = now + m.askPause
	r.stalls.probe()
	probe := (&message.Probe{}).Frame(m.Config).Raw()
	for _, link := range m.links {
		r.sends.Send(link, probe)
	}
}

// Await asks the group for later epochs until one is as wanted, or ctx ends.
func (s *Keyspace) Await(ctx context.Context, wanted func(*placement.Configuration) bool) error {
	ticker := time.NewTicker(askEpochs)
	defer ticker.Stop()
	for {
		m := s.Members()
		if wanted(m.Placement) {
			return nil
		}
		s.locate(ctx)
		probe := (&message.Probe{}).Frame(m.Config).Raw() // who is in a later epoch answers with what ended this one
		for _, l := range m.links {
			l.Send(probe)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return notDone("see `tagma status`", "the expected membership change did not happen; "+s.Members().Reachable())
		case <-s.Router.stop:
			return ErrClosed
		}
	}
}
