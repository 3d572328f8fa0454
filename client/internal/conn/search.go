package conn

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

const (
	minSearchPause, maxSearchPause = 20 * time.Millisecond, 4 * time.Second

	lineageTime  = time.Second // for the answers, on top of the pause
	maxWitnesses = 32          // addresses that one attempt asks
)

// search looks for the cluster while a group is out of reach: in the client directory, where
// an operator or another process may have recorded new addresses or a new genesis, and among
// the strangers that answer at the known addresses. One attempt runs at a time.
type search struct {
	// Router.routing guards these.
	disabled bool
	running  bool
	ended    time.Time // of the last attempt
	pause    time.Duration
	refusal  string // why the last successor that was found is not followed

	// These belong to the running attempt.
	stamp  files.Stamp   // of the files when they were last read
	copied files.Lineage // from the client directory, if that has another cluster's genesis

	attempts sync.WaitGroup
}

// startSearch begins an attempt if one is due. The caller holds routing.
func (r *Router) startSearch() {
	s := &r.search
	if s.disabled || s.running || r.pool.closed || time.Since(s.ended) < s.pause || r.trust.check() != nil {
		return
	}
	scouts := slices.DeleteFunc(r.pool.up(), func(p *Peer) bool { return !p.scout() })
	if len(scouts) == 0 && r.options.Dir == "" {
		return
	}
	if time.Since(s.ended) > time.Minute {
		s.pause = 0
	}
	s.running, s.pause = true, flow.Backoff(s.pause, minSearchPause, maxSearchPause)
	patience := lineageTime + s.pause
	s.attempts.Go(func() {
		if !r.searchDirectory() {
			r.askScouts(scouts[:min(len(scouts), maxWitnesses)], patience)
		}
		r.routing.Lock()
		defer r.routing.Unlock()
		s.running, s.ended = false, time.Now()
	})
}

// searchDirectory adopts what has changed in the client directory, and reports whether the client has followed.
func (r *Router) searchDirectory() bool {
	s, dir := &r.search, r.options.Dir
	if dir == "" {
		return false
	}
	earlier := s.stamp
	s.stamp = files.StampOf(dir)
	if s.stamp.HasNews(dir, earlier, len(r.Closings())) {
		s.copied = nil
		if g, known, err := files.ReadKnown(dir); err == nil && g.ID() != r.Genesis().ID() {
			s.copied = files.ReadLineage(g, dir)
		} else if err == nil {
			epoch := len(r.Closings())
			if r.Adopt(known.Snapshot, known.Epoch); len(known.Epoch.Chain) > epoch {
				r.root().Members() // their addresses may be the only current ones
			}
		}
	}
	return s.copied != nil && r.follow(s.copied, func() bool { return true }) == nil
}

// sighting is a cluster and the addresses at which it has answered.
type sighting struct {
	lineage   files.Lineage
	addresses []string
}

// askScouts asks the nodes with unknown keys for their cluster, and follows as soon as it may.
func (r *Router) askScouts(scouts []*Peer, patience time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	answers := make(chan sighting, len(scouts))
	for _, p := range scouts {
		go func() {
			x := sighting{addresses: []string{p.address}}
			m, _ := r.exchange(ctx, p.Link, control.AnyCluster, 0, &control.GetLineage{})
			if m, ok := m.(*control.Lineage); ok {
				x.lineage, _ = files.DecodeLineage(m.Files) // a false answer counts as none
			}
			answers <- x
		}()
	}
	seen := map[wire.Digest]sighting{}
	for range scouts {
		x := <-answers
		if x.lineage == nil {
			continue
		}
		id := x.lineage[0].ID()
		earlier := seen[id]
		if x.addresses = append(x.addresses, earlier.addresses...); len(earlier.lineage) > len(x.lineage) {
			x.lineage = earlier.lineage
		}
		seen[id] = x
		if err := r.follow(x.lineage, func() bool { return r.vouched(x) }); err == nil || errors.Is(err, errNotServing) {
			return
		}
	}
}

// vouched reports whether the addresses at which a cluster answers show that it has replaced
// this one. A signed genesis alone does not: a faulty node can replay that of a trial restore,
// and forward its own port to it. So the cluster must have taken the addresses of f+1 members
// of a group, or be at a new one that both its genesis and the caller name. The caller holds routing.
func (r *Router) vouched(x sighting) bool {
	known := r.table.Nodes()
	for _, given := range r.pool.override {
		if slices.ContainsFunc(known, func(n route.Node) bool { return n.Address == given }) {
			continue // it was given for the node that is registered there
		}
		if slices.Contains(x.addresses, given) && slices.ContainsFunc(x.lineage[0].Nodes, func(to files.GenesisNode) bool { return to.Address == given }) {
			return true
		}
	}
	for _, m := range r.groups {
		taken := slices.DeleteFunc(slices.Clone(x.addresses), func(address string) bool {
			return !slices.ContainsFunc(m.Peers, func(p *Peer) bool { return p.address == address })
		})
		if len(taken) >= m.Config.Size().Weak() {
			return true
		}
	}
	return false
}

// unreached is what to do if fewer than f+1 members are connected. The caller holds routing.
func (r *Router) unreached(m *Members) string {
	if r.search.refusal != "" {
		return r.search.refusal + "; if it should, ask the operators for its " + files.GenesisFile + " or for a new client directory"
	}
	return m.unreached()
}
