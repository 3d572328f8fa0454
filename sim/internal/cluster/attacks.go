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
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// attack is one step of the hostile client. It is given a random group.
type attack struct {
	name string
	run  func(*hostile, *directory.Group)
}

var attacks = []attack{
	{"statements", (*hostile).witness},
	{"reports", (*hostile).report},
	{"state fetches", (*hostile).fetchState},
	{"reads", (*hostile).read},
	{"writes", (*hostile).write},
	{"malformed frames", (*hostile).garble},
	{"malformed operations", (*hostile).garbleOperation},
	{"replays", (*hostile).replay},
	{"conflicting requests", (*hostile).conflict},
	{"partial requests", (*hostile).partial},
	{"proposals", (*hostile).propose},
	{"key changes", (*hostile).changeKey},
	{"upgrades", (*hostile).enable},
}

// witness makes the same false statements with enough keys to pass for f+1 members.
func (h *hostile) witness(g *directory.Group) {
	op := control.EncodeOp(g.ID, h.w.falseWitness(g.ID, g.Seats.Members.Epoch))
	for _, s := range h.keys() {
		h.submit(s, g, h.request(s, pbft.ClusterKeyspace, h.w.newSession(), op))
	}
}

// report sends all nodes, with each key, what only nodes may tell them.
func (h *hostile) report(g *directory.Group) {
	w, s := h.w, h.w.truth.ledger(g.ID).state()
	m := pick[control.Message](w,
		&control.Progress{Status: forgedStatus(s.Status)},
		&control.Progress{Status: s.Status, Pages: s.Progress().Pages + 1, Digests: []wire.Digest{sha256.Sum256(forgedPage)}},
		&control.Page{Bytes: forgedPage},
		&control.Hello{Version: 1 << 40},
		&control.Support{Upgrade: directory.Upgrade{Upgrade: newestBuild}})
	for _, key := range h.keys() {
		h.send(key, w.random.Perm(len(w.nodes)), control.Packet{Group: g.ID, Body: m}.Frame(w.cluster()))
	}
}

// fetchPages asks for a page of every move. Moves are short, so each step does that.
func (h *hostile) fetchPages() {
	for _, g := range h.w.truth.dir.LiveGroups() {
		if p := h.w.truth.ledger(g.ID).state().Progress(); len(p.Digests) > 0 {
			h.w.Coverage["hostile page fetches"]++
			h.tell(pick(h.w, h.keys()...), g, &control.GetPage{Number: control.PageNumber(p.Status.Move, p.Pages+uint64(len(p.Digests)))})
		}
	}
}

// fetchState does what a backup does.
func (h *hostile) fetchState(g *directory.Group) {
	h.attempt(g, control.EncodeOp(g.ID, &control.Backup{HoldMillis: directory.MaxHold}))
	for _, n := range h.w.running() {
		if r := n.core.Replica(g.ID); r != nil && !r.Host.Plane().Retired() {
			h.send(pick(h.w, h.keys()...), []int{n.id}, (&message.StateFetch{Seq: r.Host.Stable(), Part: message.StateHead}).Frame(r.Config, 0))
		}
	}
}

// target returns a keyspace and its owner.
func (h *hostile) target() ([]byte, *directory.Group) {
	name := pick(h.w, h.w.truth.spaces...).name
	return name, h.w.truth.dir.Owner(name)
}

// operation tells the checkers of an operation. They require its rights if it ever executes.
func (h *hostile) operation(raw []byte, needs directory.Rights) *operation {
	o := &operation{bytes: raw, needs: needs}
	h.w.truth.ops[string(raw)] = o
	return o
}

func (h *hostile) unique() int64 { return int64(len(h.w.truth.ops) + 1) }

func (h *hostile) increment() *operation {
	return h.operation(increment(nil, h.unique()).Encode(), directory.Write)
}

// read tries every way of reading a keyspace without the right.
func (h *hostile) read(*directory.Group) {
	w, by, op := h.w, pick(h.w, h.outsiders()...), h.operation(readAll(nil, h.unique()).Encode(), 0).bytes
	name, g := h.target()
	cfg := g.Config(w.first.Config)
	h.send(by, g.Seats.Nodes, (&message.Read{Nonce: w.random.Uint64(), Full: message.FullFromAll, Keyspace: name, Ops: [][]byte{op}}).Frame(cfg))
	h.send(by, g.Seats.Nodes, (&message.Watch{Nonce: w.random.Uint64(), Keyspace: name}).Frame(cfg))
	h.submit(by, g, h.request(by, name, w.newSession(), op))
	h.submit(by, g, h.request(by, pbft.ClusterKeyspace, w.newSession(), control.EncodeOp(g.ID, &control.ListKeyspaces{})))
	by = pick(w, h.keys()...)
	h.tell(by, g, &control.GetProof{Query: control.Query{Keyspace: name, Principal: by.Public(), Op: op, Limits: w.truth.dir.Policy.Settings.Limits()}})
}

// write writes without the right, directly or through a coordinator, or to a group that may not own the keyspace.
func (h *hostile) write(other *directory.Group) {
	w, by := h.w, pick(h.w, h.outsiders()...)
	if w.truth.dir.Version > 0 {
		by = pick(w, by, h.reader, h.confined)
	}
	name, g := h.target()
	f, coordinator := h.request(by, name, w.newSession(), h.increment().bytes), pick(w, w.nodes...)
	h.submit(by, g, f)
	h.send(by, []int{coordinator.id}, control.Packet{Group: g.ID, Body: control.NewForward(by, coordinator.key, f)}.Frame(w.cluster()))
	h.submit(h.writer, other, h.request(h.writer, name, w.newSession(), h.increment().bytes))
}

// damage returns some bytes with one of them changed, or cut short.
func (h *hostile) damage(b []byte) []byte {
	b, at := bytes.Clone(b), h.w.random.IntN(len(b))
	if b[at] ^= 1 << h.w.random.IntN(8); h.w.oneIn(3) {
		return b[:at+1]
	}
	return b
}

// garble sends damaged requests and control messages, and frames that only replicas may send.
func (h *hostile) garble(g *directory.Group) {
	w, cfg := h.w, g.Config(h.w.first.Config)
	name, _ := h.target()
	request := h.request(h.writer, name, w.newSession(), increment(nil, 0).Encode()) // it is unknown to the checkers, so it must never execute
	m := pick[control.Message](w, &control.GetDirectory{}, &control.GetRoute{Keyspace: name}, &control.GetCheckpoint{}, &control.DirectoryPage{}, &control.Checkpoint{}, &control.Relay{Request: request.Raw()})
	for _, f := range []*wire.Frame{request, control.Packet{Group: g.ID, Body: m}.Frame(w.cluster())} {
		by := h.writer
		if f != request {
			by = h.stranger
		}
		if f, err := wire.Decode(h.damage(f.Raw())); err == nil {
			h.send(by, g.Seats.Nodes, f)
		}
	}
	header := wire.Header{Kind: uint8(w.random.IntN(int(message.KindNews) + 2)), Cluster: cfg.Cluster, Group: g.ID, Epoch: cfg.Epoch, Author: uint16(w.random.IntN(5))}
	h.send(h.writer, g.Seats.Nodes, wire.EncodeSigned(header, h.damage(make([]byte, pick(w, 48, 80))), h.writer.Sign))
}

// garbleOperation sends valid requests with damaged operations.
func (h *hostile) garbleOperation(g *directory.Group) {
	w := h.w
	op := h.damage(control.EncodeOp(g.ID, pick[control.Op](w, &control.Submit{Proposal: *h.forgeProposal(&directory.Resize{Size: 1})}, w.falseWitness(g.ID, g.Seats.Members.Epoch))))
	h.submit(h.writer, g, h.request(h.writer, pbft.ClusterKeyspace, w.newSession(), op))
	name, owner := h.target()
	op = fmt.Append(h.damage(increment(nil, 0).Encode()), "-", h.unique())
	h.submit(h.writer, owner, h.request(h.writer, name, w.newSession(), h.operation(op, 0).bytes))
}

// replay repeats a request of another client, and a proposal that is used up.
func (h *hostile) replay(g *directory.Group) {
	w := h.w
	if len(h.overheard) > 0 {
		h.submit(pick(w, h.keys()...), g, pick(w, h.overheard...))
	}
	if len(h.commands) == 0 {
		return
	}
	m, err := message.Decode(w.first.Config, pick(w, h.commands...))
	w.check(err)
	q, _ := m.Request()
	q.Each(func(raw []byte) {
		op, _ := control.DecodeOp(0, raw)
		if x, ok := op.(*control.Submit); ok && x.Previous != w.truth.dir.Head.LastCommand {
			h.attempt(w.truth.dir.Groups[0], raw)
		}
	})
}

// conflict gives the members two requests with one session and number, and later each the other.
func (h *hostile) conflict(*directory.Group) {
	w, session, pair := h.w, h.w.newSession(), [2]*operation{}
	name, g := h.target()
	for i := range pair {
		pair[i] = h.increment()
	}
	h.rivals = append(h.rivals, pair)
	for _, id := range g.Seats.Nodes {
		i := w.random.IntN(2)
		h.send(h.writer, []int{id}, h.request(h.writer, name, session, pair[i].bytes))
		w.after(w.between(1, second), func() {
			if h.left > 0 { // the keyspace may have moved by now
				h.send(h.writer, w.truth.dir.Owner(name).Seats.Nodes, h.request(h.writer, name, session, pair[1-i].bytes))
			}
		})
	}
}

// partial sends a request to some members only, and never repeats it.
func (h *hostile) partial(*directory.Group) {
	name, g := h.target()
	some := slices.DeleteFunc(slices.Clone(g.Seats.Nodes), func(int) bool { return h.w.oneIn(2) })
	h.send(h.writer, some, h.request(h.writer, name, h.w.newSession(), h.increment().bytes))
}

// forgeProposal returns a current proposal with the signatures of too few operators, padded in some way.
func (h *hostile) forgeProposal(c directory.Command) *directory.Proposal {
	w, head := h.w, h.w.truth.dir.Head
	p := &directory.Proposal{Cluster: w.cluster(), Previous: head.LastCommand, Expires: startWall + w.now + 7200*second, Command: c}
	h.forged[p.Digest()] = true
	inForce := func(s auth.Signer) bool { return head.IsOperator(s.Public()) }
	for _, s := range w.operators {
		if inForce(s) && len(p.Signatures) < head.Threshold-1 {
			p.Sign(s)
		}
	}
	switch last := head.Operators[len(head.Operators)-1].Key; w.random.IntN(4) {
	case 0:
		p.Signatures = append(p.Signatures, p.Signatures...)
	case 1:
		p.Signatures = append(p.Signatures, directory.Signature{Key: last, Bytes: h.writer.Sign(p.Statement())})
	case 2:
		for _, s := range slices.DeleteFunc(slices.Concat(w.operators, h.keys()), inForce) { // removed operators too
			p.Sign(s)
		}
	}
	return p
}

func (h *hostile) propose(g *directory.Group) {
	w := h.w
	p := h.forgeProposal(pick[directory.Command](w,
		&directory.ChangeOperators{Add: []directory.Operator{{Key: h.stranger.Public()}}, Threshold: 1},
		&directory.PutClient{Client: directory.Client{Key: h.writer.Public(), Rights: directory.Backup | directory.Proofs}},
		&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: pick(w, w.truth.spaces...).name},
		&directory.Condemn{Group: g.ID}))
	g = pick(w, g, w.truth.dir.Groups[0], w.truth.dir.Groups[0])
	h.attempt(g, control.EncodeOp(g.ID, &control.Submit{Proposal: *p}))
}

// changeKey tries to take a seat in group 0.
func (h *hostile) changeKey(*directory.Group) {
	w, g := h.w, h.w.truth.dir.Groups[0]
	seat := w.random.IntN(len(g.Seats.Nodes))
	node := g.Seats.Members.Nodes[seat]
	renewal := directory.NewRenewal(w.cluster(), impostor{h.writer, node.Key}, h.stranger)
	by := pick[auth.Signer](w, h.writer, impostor{h.writer, node.Key}, impostor{h.writer, w.operators[0].Public()})
	node.Key = h.stranger.Public()
	h.attempt(g, pick(w, control.EncodeOp(0, &control.Renew{Renewal: renewal}), placement.Sign(w.cluster(), g.Seats.Members.Replace(seat, node), by, h.stranger)))
}

// impostor signs in the name of another key.
type impostor struct {
	auth.Signer
	name auth.PublicKey
}

func (s impostor) Public() auth.PublicKey { return s.name }

// enable tries both forms of an upgrade: with the members' true consents and a forged order, or the reverse.
func (h *hostile) enable(*directory.Group) {
	w, g := h.w, h.w.truth.dir.Groups[0]
	epoch, ordered := protocol.Group{Cluster: w.cluster(), Epoch: g.Seats.Members.Epoch}, w.oneIn(2)
	consents := func(u protocol.Upgrade) (all [][]byte) {
		for _, id := range g.Seats.Nodes {
			all = append(all, epoch.Consent(u, w.nodes[id].signer()))
		}
		if seat := w.random.IntN(len(all)); ordered {
			all[seat] = epoch.Consent(u, impostor{h.writer, g.Seats.Members.Nodes[seat].Key})
		}
		return all
	}
	p, by := h.forgeProposal(&directory.Upgrade{Upgrade: newestBuild}), pick[auth.Signer](w, h.writer, impostor{h.writer, w.operators[0].Public()})
	if ordered {
		p.Signatures, by = nil, w.operators[0]
		for _, s := range w.operators[:w.truth.dir.Head.Threshold] {
			p.Sign(s)
		}
	}
	old := protocol.Upgrade{Version: protocol.V2}
	h.attempt(g, protocol.Enable(epoch.Order(old, by), consents(old)))
	h.attempt(g, control.EncodeOp(0, &control.Enable{Proposal: *p, Consents: consents(newestBuild)}))
}

// falseWitness returns a false statement on every topic. All who lie make the same ones.
func (w *world) falseWitness(id, epoch uint64) *control.Witness {
	s, dir := w.truth.ledger(id).state(), w.truth.dir
	x, page := &control.Witness{Epoch: epoch}, control.PageNumber(s.Status.Move, s.Progress().Pages+1)
	state := func(topic control.Topic, subject, number uint64, value []byte) {
		x.Statements = append(x.Statements, control.NewStatement(topic, subject, number, value))
	}
	orders := s.Orders
	orders.Number, orders.Move.Stage = orders.Number+1, directory.Moved
	plan := directory.Plan{&directory.MergeGroup{Group: 1}}
	if shards := w.truth.shards; shards != nil {
		owner := dir.Owner(shards.root().name)
		orders.Task = shards.falseSplit().Task(orders.Task.Number + 1)
		plan = directory.Plan{&directory.StartSplit{Group: owner.ID, After: owner.Status.Task, Split: shards.falseSplit()}}
	}
	state(control.TopicPolicy, 0, 1000, codec.Encode(&directory.Policy{Number: 1000, Settings: directory.DefaultSettings()}))
	state(control.TopicOrders, 0, orders.Number, codec.Encode(&orders))
	state(control.TopicReady, 0, orders.Step.Number, nil)
	state(control.TopicPage, page%control.Window, page, forgedPage)
	state(control.TopicAck, 0, page, nil)
	state(control.TopicPlan, 0, dir.Head.Plans+1, codec.Encode(&plan))
	for _, g := range dir.LiveGroups() {
		status := forgedStatus(g.Status)
		state(control.TopicStatus, g.ID, status.Number, codec.Encode(&status))
	}
	if protocol.Has(s.Policy.Protocol, protocol.PolicyChanges) {
		x.Statements = append(x.Statements, s.ClockStatement())
		state(control.TopicPolicyChange, 0, 1000, codec.Encode(s.Policy.ChangeTo(&directory.Policy{Number: 1000, Settings: directory.DefaultSettings()})))
	}
	if dir.Balance != nil {
		state(control.TopicTraffic, 0, s.Report.Number+1, w.falseTraffic())
		state(control.TopicReport, 1, 1000, codec.Encode(&directory.LoadReport{Number: 1000}))
		state(control.TopicDisk, 0, dir.Capacity(0).Changes+1, codec.Encode(&directory.Disk{Level: directory.Full}))
	}
	victim, opinion := dir.Nodes[len(dir.Nodes)-1], directory.Down
	if victim.DownSince != 0 {
		opinion = directory.Evict
	}
	state(control.TopicHealth, uint64(victim.ID), victim.Verdicts+1, []byte{byte(opinion)})
	if dir.Upgrading() {
		state(control.TopicSupport, uint64(victim.ID), dir.Upgrade.Number(), victim.Key[:])
		state(control.TopicActivate, 0, dir.Upgrade.Number(), nil)
	}
	return x
}
