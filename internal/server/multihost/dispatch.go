package multihost

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Receive takes a frame from the holder of a key, and reports whether it was worth its cost.
func (n *Node) Receive(from auth.PublicKey, f *wire.Frame) (worth bool) {
	kind := message.Kind(f.Kind)
	switch {
	case f.Kind == control.Kind:
		if !n.out.limiter.charge(n.clock.now, from, f) {
			return false
		}
		p, err := control.Decode(n.cluster.Cluster, f)
		return err == nil && n.onPacket(from, p)
	case kind == message.KindRequest:
		return n.onRequest(from, f)
	}
	if r := n.Replica(f.Group); r != nil {
		if kind == message.KindBatch { // it may name what lingers here
			r.notices.endLinger()
		}
		return r.Host.Receive(r.source(from), f)
	}
	if j := n.joiner(f.Group); j != nil && j.learner != nil && kind == message.KindStateBlob {
		return !n.takesCopies() || j.learner.Receive(slices.Index(j.learning.Config.Members, from), f) // each part makes it ask for the next
	}
	if kind == message.KindRead || kind == message.KindWatch || kind == message.KindProbe {
		thread := message.ThreadOf(f)
		n.out.reply(from, control.Packet{Group: f.Group, Nonce: binary.BigEndian.Uint64(thread[:]), Body: &control.Refusal{Reason: control.NotServed}})
	}
	// Peers speak of a group for a moment before this node joins it and after it leaves.
	// Their link also carries other groups, so it must not be slowed down for that.
	return n.dir.NodeOf(from) != nil
}

// Arriving says that bytes have come of a frame that has been arriving for so many ticks.
// All groups share the link.
func (n *Node) Arriving(from auth.PublicKey, took message.Ticks) {
	if n.dir.NodeOf(from) != nil {
		n.inflow.Observe(uint64(n.clock.now), uint64(took))
	}
	n.arriving(from, took)
	if route, ok := n.forwarder.routes.get(from); ok {
		route.took, route.at = took, n.clock.now
		for _, client := range route.clients {
			n.arriving(client, took)
		}
	}
}

func (n *Node) arriving(from auth.PublicKey, took message.Ticks) {
	for r := range n.Replicas {
		r.Host.Arriving(r.source(from), took)
	}
}

// onRequest gives a request, which names no group, to every host that has a use for it.
func (n *Node) onRequest(from auth.PublicKey, f *wire.Frame) (worth bool) {
	if len(n.replicas) == 1 && n.replicas[0].Host != nil {
		return n.replicas[0].notices.receiveRequest(from, f)
	}
	m, err := message.Decode(n.cluster, f)
	if err != nil {
		return false
	}
	q, _ := m.Request()
	served := false
	for r := range n.Replicas {
		if plane := r.Host.Plane(); plane.Wants(q) {
			served = served || !plane.Retired()
			worth = r.notices.receiveRequest(from, f) || worth
		}
	}
	if !served && q.Client == from {
		n.out.reply(from, control.Packet{Body: &control.Refusal{Reason: control.NotServed, Keyspace: q.Keyspace}})
	}
	return worth || !served
}

// onPacket handles a control message.
func (n *Node) onPacket(from auth.PublicKey, p control.Packet) (worth bool) {
	if n.timekeeper.onPacket(n.Replica(p.Group), from, p) {
		return true
	}
	if answer := n.answer(from, &p); answer != nil {
		p.Body = answer
		n.out.reply(from, p)
		return true
	}
	r := n.Replica(p.Group)
	switch m := p.Body.(type) {
	case *control.Hello:
		n.onHello(from, p.Nonce, m)
	case *control.DirectoryPage:
		return n.follower.onDirectoryPage(from, p.Nonce, &m.Update)
	case *control.Checkpoint:
		if j := n.joiner(p.Group); j != nil && j.take(m, n.o.Verifier) {
			n.clock.soon()
		} else if count := len(m.Closings.List); r != nil && count > 0 && count <= message.MaxClosings {
			r.Host.Receive(host.Source{Replica: pbft.FromClient, Client: from}, (&message.Epochs{First: m.Closings.First, Closings: m.Closings.List}).Frame(r.Config))
		}
	case *control.GetProof:
		if r != nil {
			r.Host.Plane().Prove(from, p.Nonce, &m.Query, n.dir.Policy)
		} else {
			n.out.reply(from, control.Packet{Group: p.Group, Nonce: p.Nonce, Body: &control.Proof{Status: control.ProofNotServed}})
		}
	case *control.Forward:
		return n.forwarder.onForward(from, p, m)
	case *control.SignedAnswer:
		return n.forwarder.onAnswer(from, p, m)
	case *control.Relay:
		return n.onRelay(from, m, r)
	case *control.Accuse:
		return n.examiner.onAccuse(from, m, n.Replica(0))
	case *control.Progress:
		if n.claims.add(n.dir.Group(p.Group), from, m) {
			n.clock.soon()
		}
	case *control.GetExport, *control.Export, *control.GetState, *control.State:
		return n.onRecoveryPacket(from, p)
	case *control.Unreached:
		n.onUnreached(from, r, m)
	case *control.Support:
		n.upgrader.onSupport(from, m, n.Replica(0) != nil)
	case *control.Report:
		n.registrar.onReport(from, p.Group, m, n.Replica(0))
	case *control.Recorded:
		if r != nil {
			r.courier.onRecorded(n.dir.Epoch.Config, from, m)
		}
	case *control.Disk:
		n.disks.onDisk(from, m, n.Replica(0) != nil)
	case *control.Notices:
		if r != nil {
			r.notices.onNotices(from, m)
		}
	case *control.Page:
		if r != nil {
			r.pages.onPage(m.Bytes)
		}
	}
	return true
}

// onHello takes a probe, or the answer to one.
func (n *Node) onHello(from auth.PublicKey, nonce uint64, m *control.Hello) {
	if !m.Probe && n.roundTrips.answered(from, nonce, n.clock.now) {
		n.clock.soon()
	}
	n.prober.onHello(from, m)
	n.onLinkAnswer(from, nonce, m)
	n.follower.onHello(from, nonce, m)
}

// onRelay passes a relayed request to a replica, which may be nil.
func (n *Node) onRelay(from auth.PublicKey, m *control.Relay, r *Replica) (worth bool) {
	f, err := wire.Decode(m.Request)
	if err != nil || message.Kind(f.Kind) != message.KindRequest {
		return false
	}
	if r != nil {
		if from != n.key {
			r.policy.onRelay(&n.clock)
		}
		r.notices.receiveRelayed(from, f)
	}
	return true
}

// answer returns the answer to a question, or nil.
func (n *Node) answer(from auth.PublicKey, p *control.Packet) control.Message {
	r := n.Replica(p.Group)
	var s *group.State
	if r != nil {
		s = r.Host.Plane().State()
	}
	switch m := p.Body.(type) {
	case *control.GetDirectory:
		return &control.DirectoryPage{Update: *n.dir.For(from).Page(m.Cursor)}
	case *control.GetRoute:
		return n.route(n.dir.For(from), m)
	case *control.GetVitals:
		return ownAccount(n.o.Vitals)
	case *control.GetLatency:
		return ownAccount(n.o.Latency)
	case *control.GetAudit:
		return ownAccount(n.o.Audit)
	case *control.GetAdmission:
		return ownAccount(n.o.Admission)
	case *control.GetUsage:
		return ownAccount(n.o.Usage)
	case *control.GetAccusations:
		if n.o.Accusations != nil {
			return n.o.Accusations(n.dir.Head.IsOperator(from))
		}
	case *control.GetCopy:
		return new(n.Copy(p.Group))
	case *control.GetSizes:
		return n.sizes()
	case *control.GetSources:
		return n.sources.Report(n.clock.wall, n.dir.Head.IsOperator(from), n.dir.Policy.Client(from))
	case *control.GetRebuild:
		return n.rebuildFor(from, p.Group)
	case *control.GetKeyspaces:
		return listKeyspaces(r, from, m)
	case *control.GetLocks:
		if s == nil {
			return &control.Refusal{Reason: control.NotServed}
		}
		return r.Host.Plane().ListLocks(from, func(keyspace []byte) uint64 { return n.dir.Owner(keyspace).ID })
	case *control.GetUnreached:
		return n.reportUnreached(r, m)
	case *control.GetUnfinished:
		return listUnfinished(r, from, m.Ranges)
	case *control.GetLinks:
		return ownAccount(n.o.Links)
	case *control.GetCheckpoint:
		if r != nil {
			return r.Host.Plane().Checkpoint(m.Epoch)
		}
	case *control.GetProgress:
		if s != nil {
			return s.Progress()
		} else if j := n.joiner(p.Group); j != nil && j.learner != nil {
			return &control.Progress{Bytes: j.learner.Transfers().Bytes}
		}
		return &control.Refusal{Reason: control.NotServed}
	case *control.GetPage:
		if s == nil || s.Orders.Move.Number == 0 {
			break
		}
		if target := n.dir.Group(s.Orders.Move.Target); target != nil && (target.Seats.Of(from) >= 0 || target.Orders.Step.Next.Of(from) >= 0) {
			if page := group.Page(r.Host.Plane().Env(), m.Number); page != nil && r.pages.mayServe(s, n.dir.NodeOf(from), len(page)) {
				p.Group = target.ID
				return &control.Page{Bytes: bytes.Clone(page)}
			}
		}
	}
	return nil
}

// rebuildFor describes a group's rebuild, as far as a key may know it.
func (n *Node) rebuildFor(from auth.PublicKey, group uint64) control.Message {
	report := n.rebuilder.describeRebuild(group)
	if report.Problem != "" && !n.dir.ShowsNamesTo(from) { // an error may name any keyspace
		report.Problem = "only a key that is not confined to keyspaces can see the cause"
	}
	return report
}

// ownAccount returns what the driver reports, or nil if it has no such report.
func ownAccount[M control.Message](report func() M) control.Message {
	if report == nil {
		return nil
	}
	return report()
}

func (n *Node) route(rows directory.Excerpt, m *control.GetRoute) *control.Route {
	closings, more := n.dir.Epoch.Since(m.Epoch)
	route := &control.Route{Closings: closings, Certificate: n.dir.Certificate}
	if more || n.dir.Version == 0 {
		return route
	}
	owner := n.dir.Owner(m.Keyspace)
	route.Rows = append(rows.ProvePolicy(m.Policy), rows.Prove(directory.GroupRow(owner.ID)))
	if move := owner.Orders.Move; move.Target != owner.ID && move.Ranges.Has(directory.Position(m.Keyspace)) && !bytes.Equal(m.Keyspace, pbft.ClusterKeyspace) {
		route.Rows = append(route.Rows, rows.Prove(directory.GroupRow(move.Target)))
	}
	if self := n.dir.NodeOf(n.key); self != nil {
		route.Rows = append(route.Rows, rows.Prove(directory.NodeRow(self.ID)))
	}
	// A client whose files predate the upgrade would otherwise never know that it may name its policy.
	if n.genesisPredatesPolicyNumbers() && m.Policy == 0 && len(route.Rows) < control.MaxWholeRouteRows {
		route.Rows = append(route.Rows, rows.ProveProtocol())
	}
	return route
}

// loopback handles a packet from this node. A question is replaced by its answer.
func (n *Node) loopback(p control.Packet) {
	if answer := n.answer(n.key, &p); answer != nil {
		p.Body = answer
	}
	n.onPacket(n.key, p)
}
