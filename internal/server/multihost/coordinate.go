package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Forwarded traffic gets only a share of the rate limit between two nodes, so that
// clients cannot crowd out the control plane. All are bytes a second.
const (
	forwardPerClient = limitBytes / 8
	forwardPerNode   = limitBytes / 4
	answerPerNode    = limitBytes / 2
)

// maxRecent bounds each generation of a recent. Clients repeat what is forgotten.
const maxRecent = 8192

// recent is a map that keeps at least its maxRecent newest entries, and at most twice as many.
type recent[K comparable, V any] struct{ young, old map[K]V }

func (r *recent[K, V]) put(key K, value V) {
	if r.young == nil || len(r.young) >= maxRecent {
		r.old, r.young = r.young, map[K]V{}
	}
	r.young[key] = value
}

func (r *recent[K, V]) get(key K) (value V, ok bool) {
	if value, ok = r.young[key]; !ok {
		value, ok = r.old[key]
	}
	return value, ok
}

func (r *recent[K, V]) delete(key K) {
	delete(r.young, key)
	delete(r.old, key)
}

// forwarder lets clients reach any group through any node. As a coordinator, the node
// passes frames on unchanged. As a member, it signs its answers to them: for that the
// forwarder wraps the Driver and sees every reply.
type forwarder struct {
	Driver
	node *Node

	callers  recent[caller, struct{}]       // for which this node coordinates
	expected recent[answerID, awaited]      // of this node as a member
	routes   recent[auth.PublicKey, *route] // by coordinator
	forwards limiter                        // by client, and in total under the node's own key
	answers  limiter                        // by coordinator
}

// route is the link from one coordinator. The hosts know only its clients, so they are told
// of its slow frames as if those clients had sent them.
type route struct {
	clients  []auth.PublicKey // that sent requests through it, newest last; at most maxRouteClients
	took, at message.Ticks    // how long its last slow frame had taken, and when
}

const maxRouteClients = 64

type caller struct {
	client auth.PublicKey
	nonce  uint64
}

// answerID is what an answer has in common with its question.
type answerID struct {
	client   auth.PublicKey
	kind     message.Kind // 0 if the thread identifies the question
	thread   message.Thread
	number   uint64 // of a request, or the group of closings
	keyspace string // of a refused request
}

// awaited says where an answer goes.
type awaited struct {
	coordinator  auth.PublicKey
	group, nonce uint64
	question     wire.Digest
}

func threadID(client auth.PublicKey, f *wire.Frame) answerID {
	_, number, _ := message.RequestOf(f)
	return answerID{client: client, thread: message.ThreadOf(f), number: number}
}

func (w *forwarder) within(l *limiter, key auth.PublicKey, f *wire.Frame, limit int) bool {
	return l.charge(w.node.clock.now, key, f) && l.spent[key] <= limit
}

// onForward takes a Forward from its client or from its coordinator.
func (w *forwarder) onForward(from auth.PublicKey, p control.Packet, m *control.Forward) (worth bool) {
	n := w.node
	coordinating := from == m.Client && m.Coordinator == n.key
	if !coordinating && (from != m.Coordinator || n.dir.NodeOf(from) == nil) {
		return false
	}
	f := m.Open(n.o.Verifier)
	if f == nil || n.dir.NodeOf(m.Client) != nil { // a member's frames must come over its own link
		return false
	}
	if m.Delegation != nil && !n.acceptsDelegation(m, f) {
		return false
	}
	if kind := message.Kind(f.Kind); kind != message.KindRequest && kind != message.KindWatch && kind != message.KindProbe && !control.AsksForVitals(f) {
		return false // a coordinator could repeat an unordered read to see later values
	}
	if coordinating {
		w.coordinate(p, m, f)
	} else {
		w.serve(p, m, f)
	}
	return true
}

// acceptsDelegation reports whether the temporary key that has signed a Forward may do so now.
func (n *Node) acceptsDelegation(m *control.Forward, f *wire.Frame) bool {
	return f.Cluster == n.cluster.Cluster && n.dir.Head.IsOperator(m.Client) && m.Delegation.InForce(n.clock.wall)
}

// coordinate passes a client's frame to the group's members, and to one that may just have joined.
func (w *forwarder) coordinate(p control.Packet, m *control.Forward, f *wire.Frame) {
	n := w.node
	g := n.dir.Group(p.Group)
	if g == nil || !w.within(&w.forwards, m.Client, f, forwardPerClient) || !w.within(&w.forwards, n.key, f, forwardPerNode) {
		return
	}
	w.callers.put(caller{m.Client, p.Nonce}, struct{}{})
	frame := p.Frame(n.cluster.Cluster)
	pass := func(to placement.Node) {
		if to.Key == n.key {
			w.serve(p, m, f)
		} else {
			w.Send(to, frame)
		}
	}
	for _, member := range g.Seats.Members.Nodes {
		pass(member)
	}
	if step := g.Orders.Step; step.Pending() {
		for _, member := range step.Next.Members.Nodes {
			if g.Seats.Of(member.Key) < 0 {
				pass(member)
			}
		}
	}
}

// serve treats a frame as if it had come over the client's link.
func (w *forwarder) serve(p control.Packet, m *control.Forward, f *wire.Frame) {
	n, to := w.node, awaited{m.Coordinator, p.Group, p.Nonce, f.Digest()}
	if n.dir.Policy.Client(m.Client) == nil && !n.dir.Head.IsOperator(m.Client) {
		return // that link would be refused
	}
	also := answerID{client: m.Client, kind: message.KindEpochs, number: f.Group}
	if message.Kind(f.Kind) == message.KindRequest {
		x, err := message.Decode(n.cluster, f)
		if err != nil {
			return
		}
		q, _ := x.Request()
		also = answerID{client: m.Client, kind: control.Kind, keyspace: string(q.Keyspace)}
		w.noteRoute(m)
	}
	w.expected.put(threadID(m.Client, f), to)
	if f.Kind != control.Kind { // that has only one answer
		w.expected.put(also, to)
	}
	if n.o.Forwarded != nil {
		n.o.Forwarded(m.Client, f)
	} else {
		n.Receive(m.Client, f)
	}
}

// noteRoute learns that a client's requests come through a coordinator.
func (w *forwarder) noteRoute(m *control.Forward) {
	r, ok := w.routes.get(m.Coordinator)
	if !ok {
		r = &route{}
	}
	if w.routes.put(m.Coordinator, r); slices.Contains(r.clients, m.Client) {
		return
	}
	r.clients = append(r.clients[len(r.clients)/maxRouteClients:], m.Client)
	if r.took != 0 && w.node.clock.now <= r.at+1 { // that frame was this one
		w.node.arriving(m.Client, r.took)
	}
}

// Reply implements Driver. It also signs and returns the answers to a forwarded frame, up to the
// first that is not tentative.
func (w *forwarder) Reply(client auth.PublicKey, f *wire.Frame) {
	if w.Driver.Reply(client, f); w.expected.young == nil {
		return
	}
	n, id := w.node, threadID(client, f)
	if message.Kind(f.Kind) == message.KindEpochs {
		id = answerID{client: client, kind: message.KindEpochs, number: f.Group}
	} else if f.Kind == control.Kind && id.thread == (message.Thread{}) {
		p, _ := control.Decode(f.Cluster, f)
		if r, ok := p.Body.(*control.Refusal); ok {
			id = answerID{client: client, kind: control.Kind, keyspace: string(r.Keyspace)}
		}
	}
	to, ok := w.expected.get(id)
	if !ok || len(f.Raw()) > control.MaxForwarded || !w.within(&w.answers, to.coordinator, f, answerPerNode) {
		return
	}
	if !message.IsTentative(f) { // the client may need the final reply too
		w.expected.delete(id)
	}
	p := control.Packet{Group: to.group, Nonce: to.nonce, Body: control.SignAnswer(n.o.Signer, client, to.question, f)}
	if to.coordinator == n.key {
		w.Driver.Reply(client, p.Frame(f.Cluster))
	} else {
		w.Driver.Reply(to.coordinator, p.Frame(f.Cluster))
	}
}

// onAnswer passes a member's answer to the client, which verifies it.
func (w *forwarder) onAnswer(from auth.PublicKey, p control.Packet, m *control.SignedAnswer) (worth bool) {
	if from != m.Member || w.node.dir.NodeOf(from) == nil {
		return false
	}
	if _, ok := w.callers.get(caller{m.Client, p.Nonce}); ok {
		w.Driver.Reply(m.Client, p.Frame(w.node.cluster.Cluster))
	}
	return true
}
