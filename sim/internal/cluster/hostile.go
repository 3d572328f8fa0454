package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

const (
	hostileSteps = 40 // of one run
	maxOverheard = 16 // requests of each kind
)

// hostile is a Byzantine client with several keys, which also reads the network. It checks
// what correct nodes tell it. The ledgers check that it has no effect beyond its rights.
type hostile struct {
	w *world

	writer   auth.Signer // may write everywhere, and has no other right
	reader   auth.Signer // may only read
	confined auth.Signer // may write, but to none of the run's keyspaces
	stranger auth.Signer // is not in the directory

	left      int // steps
	pause     millis
	overheard []*wire.Frame              // requests of other clients, oldest first
	commands  []*wire.Frame              // likewise, of the operator
	doomed    map[message.SessionID]bool // its requests that must be refused
	forged    map[wire.Digest]bool       // its proposals
	rivals    [][2]*operation            // that have shared a session and a number
}

// withHostileClient adds one to a scenario.
func withHostileClient(script func(*world)) func(*world) {
	return func(w *world) {
		key := func(name string) auth.Signer {
			return idealsig.Signer{Key: sha256.Sum256(fmt.Append(nil, w.seed, name))}
		}
		w.hostile = &hostile{w: w, writer: key("writer"), reader: key("reader"), confined: key("confined"), stranger: key("stranger"),
			left: hostileSteps, doomed: map[message.SessionID]bool{}, forged: map[wire.Digest]bool{}}
		script(w)
	}
}

// everyAttack runs each attack several times while a move is under way.
func everyAttack(w *world) {
	w.startBlockedMove()
	w.hostile.fetchPages()
	for _, a := range attacks {
		for id := range 6 {
			a.run(w.hostile, w.truth.dir.Groups[id%3])
			w.sleep(2 * tick)
		}
	}
}

// enrol puts the keys into the genesis, and schedules the first step. h may be nil.
func (h *hostile) enrol(p *directory.Policy) {
	if h == nil {
		return
	}
	p.Put(directory.Client{Key: h.writer.Public(), Rights: directory.AdminAt(p.Protocol)})
	p.Put(directory.Client{Key: h.reader.Public()})
	p.Put(directory.Client{Key: h.confined.Public(), Rights: directory.AdminAt(p.Protocol), Keyspaces: []string{"elsewhere"}})
	for _, s := range h.keys() {
		h.w.net.endpoints[s.Public()] = hostileLink{h, s.Public()}
	}
	h.pause = pick[millis](h.w, 50, 150, 400)
	h.w.after(h.pause, h.step)
}

func (h *hostile) keys() []auth.Signer {
	return []auth.Signer{h.writer, h.reader, h.confined, h.stranger}
}

// outsiders returns the keys that may read no keyspace.
func (h *hostile) outsiders() []auth.Signer {
	return []auth.Signer{h.stranger, h.confined}
}

func (h *hostile) step() {
	w := h.w
	if h.left == 0 {
		return
	}
	h.left--
	h.fetchPages()
	a := pick(w, attacks...)
	w.logf("hostile client: %s", a.name)
	w.Coverage["hostile "+a.name]++
	a.run(h, pick(w, w.truth.dir.LiveGroups()...))
	w.after(w.between(1, h.pause), h.step)
}

// stop ends the attacks. h may be nil.
func (h *hostile) stop() {
	if h != nil {
		h.left = 0
	}
}

// checkRivals requires that no number of a session was used twice. h may be nil.
func (h *hostile) checkRivals() {
	if h != nil {
		h.w.require(!slices.ContainsFunc(h.rivals, func(x [2]*operation) bool { return x[0].executed != nil && x[1].executed != nil }),
			"I3: two requests with the same session and number have executed")
	}
}

// checkHead requires that no forged proposal has counted, even as a refused one. h may be nil.
func (h *hostile) checkHead(head *directory.Head) {
	if h != nil {
		h.w.require(!h.forged[head.LastCommand], "access: group 0 accepted a forged proposal")
	}
}

// overhear is told of each frame that a correct client sends. h may be nil.
func (h *hostile) overhear(c *client, f *wire.Frame) {
	if h == nil || message.Kind(f.Kind) != message.KindRequest {
		return
	}
	list := &h.overheard
	if c == h.w.admin {
		list = &h.commands
	}
	*list = append((*list)[max(0, len(*list)+1-maxOverheard):], f)
}

func (h *hostile) send(from auth.Signer, to []int, f *wire.Frame) {
	for _, id := range to {
		h.w.net.send(from.Public(), h.w.nodes[id].key, f)
	}
}

func (h *hostile) tell(from auth.Signer, g *directory.Group, m control.Message) {
	h.send(from, g.Seats.Nodes, control.Packet{Group: g.ID, Body: m}.Frame(h.w.cluster()))
}

// submit sends a request as a client does, or as a node does.
func (h *hostile) submit(from auth.Signer, g *directory.Group, request *wire.Frame) {
	if h.w.oneIn(2) && h.w.truth.dir.Version > 0 {
		h.tell(from, g, &control.Relay{Request: request.Raw()})
	} else {
		h.send(from, g.Seats.Nodes, request)
	}
}

func (h *hostile) request(by auth.Signer, keyspace []byte, session message.SessionID, op []byte) *wire.Frame {
	return message.NewRequest(h.w.first.Config, by, message.Request{Keyspace: keyspace, Session: session, Number: 1}, [][]byte{op}).Frame()
}

// attempt submits an operation of the cluster keyspace that must be refused.
func (h *hostile) attempt(g *directory.Group, op []byte) {
	by, session := pick(h.w, h.keys()...), h.w.newSession()
	h.doomed[session] = true
	h.submit(by, g, h.request(by, pbft.ClusterKeyspace, session, op))
}

// hostileLink receives for one of the keys.
type hostileLink struct {
	*hostile
	key auth.PublicKey
}

func (l hostileLink) receive(from auth.PublicKey, f *wire.Frame) bool {
	w, n := l.w, l.w.net.node(from)
	if n.liar != nil {
		return true
	}
	p, _ := control.Decode(w.cluster(), f)
	proof, _ := p.Body.(*control.Proof)
	w.require(!carries(f, &control.Page{}), "access: node %d gave a client a page of a move", n.id)
	w.require(message.Kind(f.Kind) != message.KindStateBlob, "access: node %d gave its state to a client without the backup right", n.id)
	w.require(proof == nil || proof.Status != control.Proven, "access: node %d gave a proof to a client without that right", n.id)
	r := n.replica(f.Group)
	if r == nil || r.cfg == nil {
		return true
	}
	if m, err := message.Decode(r.cfg, f); err == nil {
		l.checkAnswer(n, m)
	}
	return true
}

func (l hostileLink) checkAnswer(n *node, m *message.Message) {
	w := l.w
	outsider := slices.ContainsFunc(l.outsiders(), func(s auth.Signer) bool { return s.Public() == l.key })
	if x, ok := m.ReadAnswer(); ok && outsider {
		w.require(len(x.Items) == 0 || x.Items[0].Kind != message.ReadRows, "access: node %d answered a read that it must deny", n.id)
	} else if _, ok := m.News(); ok {
		w.require(!outsider, "access: node %d answered a watch that it must deny", n.id)
	} else if x, ok := m.Reply(); ok && x.Status == message.Done && x.Full {
		results, err := message.DecodeResults(x.Result, 1)
		w.check(err)
		w.require(!l.doomed[x.Session] || !succeeded(results[0]), "access: group %d accepted a forged operation", m.Frame.Group)
		w.require(!outsider || !slices.ContainsFunc(w.truth.spaces, func(k *keyspace) bool { return bytes.Contains(results[0], k.name) }),
			"access: node %d listed a keyspace for a key that may not read it", n.id)
		w.Coverage["hostile requests executed"]++
	}
}

// succeeded reads the result of an operation of the cluster keyspace, in either form.
func succeeded(result []byte) bool {
	var r control.Result
	return placement.ParseResult(result) == nil || codec.Decode(result, &r) == nil && r.Refusal == ""
}
