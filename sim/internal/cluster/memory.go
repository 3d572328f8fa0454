package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/sim/internal/heapwalk"
	"github.com/tagma-db/tagma/sim/internal/holdings"
)

// A node's memory is walked at the end of a run, and after so many rounds or bytes from liars.
const (
	auditRounds = 512
	auditBytes  = 128 << 10
)

// The bound on all that a control plane holds outside its buffers, in bytes. A new field falls under it.
const (
	planeBytes   = 16 << 10
	bytesPerKey  = 512      // hints, probes, declarations and rate limits
	bytesPerSeat = 16 << 10 // in any group: its last Progress and Report
)

// proofsPerSeat allows for two offences of a member, each as found and as queued, and for one that it sponsors.
const proofsPerSeat = 5

const inPlane = "internal/server/multihost."

// outsidePlane are the hosts, the driver, and what a quorum has certified.
var outsidePlane = []string{"internal/host", "sim", "internal/cluster/placement", inPlane + "Options", inPlane + "Joined", inPlane + "executed",
	"internal/cluster/directory.Copy", "internal/cluster/directory.Epoch", "internal/pbft/message.Config", "internal/pbft/message.Stable"}

// buffers are the types of package multihost that have a bound of their own: the pages of moves, the
// notices of unknown transactions, unverified rows of the directory, and the routes of coordinated calls.
var buffers = []struct {
	name  string
	bound func(*node) int
}{
	{"pageCache", func(n *node) int { return len(n.open) * control.Window * (n.w.truth.pageBytes + 256) }},
	{"incoming", func(n *node) int { return len(n.open) * 48 << 20 }},
	{"downloads", func(n *node) int { return 2 * (16<<20 + len(n.w.nodes)*16<<10) }},
	{"forwarder", func(*node) int { return 16 << 20 }},
}

// memoryAudit measures what correct nodes hold for others by walking their state [I7].
type memoryAudit struct {
	hosts       *holdings.Auditor
	whole, rest *heapwalk.Walker // of a control plane, with and without its buffers

	n      *node // that is being walked
	frames int   // of others, found in it
	proofs int   // against liars, likewise; their frames do not count
}

func newMemoryAudit() *memoryAudit {
	m := &memoryAudit{hosts: holdings.New()}
	var names []string
	for _, b := range buffers {
		names = append(names, inPlane+b.name)
	}
	m.whole, m.rest = m.walker(), m.walker(names...)
	return m
}

func (m *memoryAudit) walker(without ...string) *heapwalk.Walker {
	w := heapwalk.New(slices.Concat(outsidePlane, without)...)
	heapwalk.On(w, func(r *multihost.Replica) bool { return r.Host != nil }) // else it holds only its own log
	heapwalk.On(w, func(q *message.Request) bool { return q.Client != m.n.key })
	heapwalk.On(w, func(*directory.LieProof) bool {
		m.proofs++
		return false
	})
	heapwalk.On(w, func(*wire.Frame) bool {
		m.frames++
		return false
	})
	return w
}

// afterRound checks a node if that is due.
func (m *memoryAudit) afterRound(n *node) {
	n.rounds++
	if n.rounds%auditRounds == 0 || n.fromLiars > auditBytes {
		m.check(n)
	}
}

func (m *memoryAudit) check(n *node) {
	if n.liar != nil {
		return
	}
	n.w.truth.watching.walkHubs(n)
	m.n, m.frames, m.proofs, n.fromLiars = n, 0, 0, 0
	w, peers, seats := n.w, 0, 0
	for r := range n.core.Replicas {
		excess := m.hosts.Check(r.Host, r.Config)
		w.require(excess == "", "I7: node %d in group %d %s", n.id, r.Group, excess)
		peers += len(r.Config.Members)
	}
	limit := func(have, most int, what string) {
		w.require(have <= most, "I7: the control plane of node %d holds %d %s, where %d are allowed", n.id, have, what, most)
	}
	whole := m.whole.Size(n.core)
	limit(m.frames, peers, "frames")
	for _, g := range n.core.Directory().LiveGroups() {
		seats += len(g.Seats.Nodes)
	}
	limit(m.proofs, proofsPerSeat*seats, "proofs")
	rest := m.rest.Size(n.core)
	limit(rest, planeBytes+len(w.net.endpoints)*bytesPerKey+seats*bytesPerSeat, "bytes outside its buffers")
	for _, b := range buffers {
		if most := b.bound(n); whole-rest > most {
			limit(whole-m.walker(inPlane+b.name).Size(n.core), most, "bytes in "+b.name)
		}
	}
}
