package sim

import (
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// attacks are what the hostile client does. Saved runs name them by position.
var attacks = []struct {
	name string
	run  func(*hostileClient, *Chooser)
}{
	{"conflicting requests", (*hostileClient).conflict},
	{"request to some replicas", (*hostileClient).askSome},
	{"replayed request", (*hostileClient).replay},
	{"forged request", (*hostileClient).forgeRequest},
	{"forged vote", (*hostileClient).forgeVote},
	{"forged cluster operation", (*hostileClient).forgeOperation},
	{"forged statement", (*hostileClient).forgeStatement},
	{"forbidden write", (*hostileClient).writeForbidden},
	{"forbidden read", (*hostileClient).readForbidden},
}

// forger signs in the name of a key that it does not hold.
type forger struct {
	auth.Signer
	victim auth.PublicKey
}

// Public implements auth.Signer.
func (f forger) Public() auth.PublicKey { return f.victim }

// conflict sends two requests with one number, each to a part of the group.
func (h *hostileClient) conflict(c *Chooser) {
	s, q, first := h.confined[0], h.next(c, hostileKeyspace), h.someNodes(c)
	h.send(s, h.put(s, q), first)
	h.send(s, h.put(s, q), func(n *node) bool { return !first(n) })
	if c.Chance(1, 4) {
		h.scatter(c)
	}
}

// scatter gives each node a request that no other gets, with one number for all or with its own.
func (h *hostileClient) scatter(c *Chooser) {
	s, q, rivals := h.confined[0], h.next(c, hostileKeyspace), c.Chance(1, 2)
	for _, to := range h.w.nodes {
		h.send(s, h.put(s, q), func(n *node) bool { return n == to })
		if !rivals {
			q = h.next(c, hostileKeyspace)
		}
	}
}

// askSome sends a request once, to a part of the group. Its number may be an old one,
// or lie far ahead.
func (h *hostileClient) askSome(c *Chooser) {
	s, q := h.confined[0], h.next(c, hostileKeyspace)
	switch c.Choose(4) {
	case 1:
		q.Number, q.Acked = 1+uint64(c.Choose(int(q.Number))), 0
	case 2:
		q.Number += 1 << c.Choose(62)
	}
	h.send(s, h.put(s, q), h.someNodes(c))
}

// replay sends an old request of any client again, directly or as if a node relayed it.
func (h *hostileClient) replay(c *Chooser) {
	if len(h.seen.frames) == 0 {
		return
	}
	f := h.seen.any(c)
	if c.Chance(1, 2) {
		f = control.Packet{Group: h.w.cfg.Group, Body: &control.Relay{Request: f.Raw()}}.Frame(h.w.cfg.Cluster)
	}
	h.send(h.confined[0], f, allNodes)
}

// forgeRequest sends a request in a correct client's name, or its own with a false signature.
func (h *hostileClient) forgeRequest(c *Chooser) {
	s := h.confined[0]
	signer, space := forger{s, h.w.clients[c.Choose(len(h.w.clients))].key()}, keyspace
	if c.Chance(1, 2) {
		signer, space = forger{h.stranger, s.Public()}, hostileKeyspace
	}
	h.send(s, h.sign(signer, h.next(c, space), kv.Put{Key: []byte("key 0"), Value: []byte("forged")}.Encode()), allNodes)
}

// forgeVote sends, over a client's link, the votes of all members for a batch of its own.
func (h *hostileClient) forgeVote(c *Chooser) {
	s, cfg, kind := h.confined[0], h.config(), []message.Kind{message.KindCommit, message.KindPrepare, message.KindPrePrepare}[c.Choose(3)]
	var body wire.Writer
	body.U64(uint64(c.Choose(len(h.w.check.views) + 1)))
	body.U64(uint64(len(h.w.check.states) + c.Choose(2)))
	body.Raw(cfg.Cluster[:])
	to := h.someNodes(c)
	for id := range cfg.Members {
		header := wire.Header{Kind: uint8(kind), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(id)}
		if kind == message.KindCommit {
			h.send(s, wire.Encode(header, body.B), to)
		} else {
			h.send(s, wire.EncodeSigned(header, body.B, s.Sign), to)
		}
	}
}

// forgeOperation asks for a change of the cluster that no operator has signed. The
// operation may also be truncated or have a corrupt byte.
func (h *hostileClient) forgeOperation(c *Chooser) {
	w, s := h.w, h.confined[0]
	signer, id := []auth.Signer{s, forger{s, w.operator.Public()}}[c.Choose(2)], c.Choose(w.plan.n)
	op := h.unauthorized(c.Choose(forgeryKinds), id, signer)
	switch c.Choose(4) {
	case 1:
		op = op[:1+c.Choose(len(op)-1)]
	case 2:
		op = flipped(op, c.Choose(len(op)))
	}
	h.send(s, h.sign(s, h.next(c, pbft.ClusterKeyspace), op), allNodes)
}

// The kinds of forged cluster operation.
const (
	forgedUpgrade = iota
	forgedChange
	forgedRenewal
	forgedProposal
	unsignedProposal
	forgeryKinds
)

// unauthorized returns an operation that enables protocol 2, or takes a node's seat. It would
// be valid if signer were the operator or, for a renewal, that node.
func (h *hostileClient) unauthorized(kind, id int, signer auth.Signer) []byte {
	w, cfg := h.w, h.config()
	key := signerOf(w.result.Seed, "hostile node "+strconv.Itoa(h.count), w.plan.real)
	switch kind {
	case forgedUpgrade:
		g, u := protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch}, protocol.Upgrade{Version: protocol.V2}
		var consents [][]byte
		for _, member := range w.signers {
			consents = append(consents, g.Consent(u, member))
		}
		return protocol.Enable(g.Order(u, signer), consents)
	case forgedChange:
		return placement.Sign(cfg.Cluster, w.eras[len(w.eras)-1].conf.Replace(id, identity(id, key.Public()).Node), signer, nil)
	case forgedRenewal:
		return control.EncodeOp(0, &control.Renew{Renewal: directory.NewRenewal(cfg.Cluster, forger{signer, cfg.Members[id]}, key)})
	}
	p := w.governance.propose(&directory.ReplaceNode{ID: id, With: identity(id, key.Public())})
	if kind == forgedProposal {
		p.Sign(signer)
	}
	return control.EncodeOp(0, &control.Submit{Proposal: p})
}

// forgeStatement has a quorum of client keys state a fact, as only members may.
func (h *hostileClient) forgeStatement(c *Chooser) {
	st := control.NewStatement(control.TopicHealth, uint64(c.Choose(h.w.plan.n)), 1, []byte{byte(directory.Down)})
	if c.Chance(1, 2) {
		g := h.w.governance
		st = control.NewStatement(control.TopicPlan, 0, g.lastPlan(len(g.commands)-1)+1, codec.Encode(&directory.Plan{}))
	}
	op, q := control.EncodeOp(0, &control.Witness{Epoch: h.config().Epoch, Statements: []control.Statement{st}}), h.next(c, pbft.ClusterKeyspace)
	for _, s := range h.confined {
		h.send(s, h.sign(s, q, op), allNodes)
	}
}

// writeForbidden writes the correct clients' keyspace with a key that may not.
func (h *hostileClient) writeForbidden(c *Chooser) {
	s := []auth.Signer{h.confined[0], h.readOnly, h.stranger}[c.Choose(3)]
	h.send(s, h.put(s, h.next(c, keyspace)), allNodes)
}

// readForbidden reads the correct clients' keyspace with a key that may not.
func (h *hostileClient) readForbidden(c *Chooser) {
	s, cfg, nonce := []auth.Signer{h.confined[0], h.stranger}[c.Choose(2)], h.config(), uint64(h.count)
	op := kv.Range{Interval: kv.Interval{Key: []byte("key 0")}}.Encode()
	var f *wire.Frame
	switch c.Choose(5) {
	case 0:
		f = (&message.Read{Nonce: nonce, Full: message.FullFromAll, Keyspace: keyspace, Ops: [][]byte{op}}).Frame(cfg)
	case 1:
		f = (&message.Watch{Nonce: nonce, Keyspace: keyspace}).Frame(cfg)
	case 2:
		f = (&message.StateFetch{ID: nonce, Seq: message.Seq(len(h.w.check.states)), Part: message.StateHead}).Frame(cfg, c.Choose(len(cfg.Members)))
	case 3:
		q := control.Query{Keyspace: keyspace, Principal: s.Public(), Op: op, Limits: h.w.governance.founding.Policy.Settings.Limits()}
		f = control.Packet{Nonce: nonce, Body: &control.GetProof{Query: q}}.Frame(cfg.Cluster)
	default:
		f = h.sign(s, h.next(c, keyspace), op)
	}
	h.send(s, f, allNodes)
}
