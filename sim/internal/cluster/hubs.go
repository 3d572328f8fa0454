package cluster

import (
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/sim/internal/heapwalk"
)

// hubBytes bounds what a hub holds besides the subscriptions and events that it counts: the accounts
// of a run's client keys, and the subscriptions that have ended while they wait in its queues.
const hubBytes = 16 << 10

// hubAudit checks the memory of correct replicas' subscriptions [I7].
type hubAudit struct {
	finder, sizer *heapwalk.Walker
	found         **subscription.Hub // by the finder
	hubs          map[*host.Host]*subscription.Hub
}

func newHubAudit() hubAudit {
	a := hubAudit{found: new(*subscription.Hub), hubs: map[*host.Host]*subscription.Hub{}, sizer: heapwalk.New("internal/host", "kv", "internal/state/events"),
		finder: heapwalk.New("internal/host/exec", "internal/host.localState", "internal/host.Options", "internal/cluster", "internal/server", "internal/pbft", "internal/session", "sim", "internal/base/wire")}
	heapwalk.On(a.finder, func(h *subscription.Hub) bool {
		*a.found = h
		return false
	})
	return a
}

// of finds the hub of a host, which does not export it.
func (a hubAudit) of(h *host.Host) *subscription.Hub {
	if a.hubs[h] == nil {
		a.finder.Size(h)
		a.hubs[h] = *a.found
	}
	return a.hubs[h]
}

// checkLimits follows each round of a node. s may be nil.
func (s *watching) checkLimits(n *node) {
	if s == nil || n.lies() {
		return
	}
	for r := range n.core.Replicas {
		s.hubs.of(r.Host).Held(func(what string, have, most int) {
			if have > most {
				s.w.fail("I7: node %d holds %d %s in group %d, where %d are allowed", n.id, have, what, r.Group, most)
			}
		})
	}
}

// walkHubs requires that the hubs of a node hold no more than they count. s may be nil.
func (s *watching) walkHubs(n *node) {
	if s == nil || n.lies() {
		return
	}
	for r := range n.core.Replicas {
		hub := s.hubs.of(r.Host)
		stats, size := hub.Stats(), s.hubs.sizer.Size(hub)
		counted := stats.SubscriptionBytes + stats.TailBytes
		s.w.require(size <= counted+hubBytes, "I7: the subscriptions of node %d in group %d hold %d bytes, but count %d", n.id, r.Group, size, counted)
		for cause, count := range stats.Ended {
			name := "subscriptions ended: " + subscription.Cause(cause).String()
			s.w.Coverage[name] = max(s.w.Coverage[name], int(count))
		}
	}
}
