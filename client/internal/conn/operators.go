package conn

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/transport"
)

// operatorsPoll is how often a running client asks whether the directory has changed.
const operatorsPoll = time.Minute

// operatorWatch keeps the policy current, because its operators can redirect the client and
// a client that is never refused would not ask for it. Router.routing guards it.
type operatorWatch struct {
	nonce    uint64
	version  uint64 // of the newest directory whose policy is verified
	polledAt time.Time
	// asked has the version that each node has announced, or 0 once it has failed to prove it.
	// It has at most policySources entries.
	asked map[*transport.Link]uint64
}

// policySources is how many nodes a client asks: one more than may stop or lie. f+1 could be a silent zone.
func policySources(n quorum.Size) int { return n.Outages() + 1 }

// noteVersion asks a node for the policy if it announces a newer directory.
func (r *Router) noteVersion(link *transport.Link, version uint64) {
	w, root := &r.operators, r.table.Group(0).Config
	if _, asked := w.asked[link]; asked || version <= w.version || len(w.asked) >= policySources(root.Size()) {
		return
	}
	w.asked[link] = version
	r.sends.Send(link, control.Packet{Nonce: w.nonce, Body: r.first.path.Request()}.Frame(root.Cluster).Raw())
}

// receivePolicy verifies one answer per question.
func (r *Router) receivePolicy(link *transport.Link, answer *control.Route) {
	w := &r.operators
	announced, epoch := w.asked[link], r.table.Group(0).Config.Epoch
	if announced == 0 {
		return
	}
	w.asked[link] = 0
	if err := r.learnRoute(answer); err == nil && (w.version >= announced || r.table.Group(0).Config.Epoch > epoch) {
		delete(w.asked, link)
		r.noteVersion(link, announced) // if the answer had room only for closings
	}
}

// learnRoute verifies a node's answer to GetRoute, and records what is new in it.
func (r *Router) learnRoute(answer *control.Route) error {
	changed, err := r.table.Learn(answer)
	if r.publish(); changed {
		r.cache.saveRoute(answer)
	}
	if err != nil || directory.ProvenPolicyNumber(answer.Rows) == 0 {
		return err
	}
	r.operators.version = max(r.operators.version, answer.Certificate.Summary().Directory.Version)
	r.cache.saveOperators(r.table.Policy(), answer)
	return nil
}

// pollOperators asks some nodes for their directory version. A new connection tells it unasked.
func (r *Router) pollOperators(now time.Time) {
	r.routing.Lock()
	defer r.routing.Unlock()
	w, root := &r.operators, r.table.Group(0).Config
	if now.Sub(w.polledAt) < operatorsPoll {
		return
	}
	w.polledAt = now
	clear(w.asked)
	up := r.pool.up()
	for _, p := range up[:min(len(up), policySources(root.Size()))] {
		p.Send(control.Packet{Nonce: w.nonce, Body: &control.Hello{Probe: true}}.Frame(root.Cluster).Raw())
	}
}
