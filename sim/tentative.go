package sim

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim/internal/contract"
	"github.com/tagma-db/tagma/sim/internal/lonecert"
)

// slotResult is what a reply says of an operation.
type slotResult struct {
	seq    uint64
	result [32]byte
}

// tentatives checks that every result which a client accepts before its commit is the one that
// is finally executed [I5]. Both maps are by token, and hold only operations that have not executed.
type tentatives struct {
	w        *World
	computed map[int][]slotResult // by correct replicas
	accepted map[int]slotResult
}

func newTentatives(w *World) tentatives {
	return tentatives{w, map[int][]slotResult{}, map[int]slotResult{}}
}

// isScratch reports whether a call of the machine is tentative.
func isScratch(rows machine.Rows) bool {
	r, ok := rows.(interface{ Tentative() bool })
	return ok && r.Tentative()
}

// stateless reports whether the replicas may execute tentatively.
func (n *node) stateless() bool {
	own, custom := n.machine.(*contract.Replica)
	return !custom || own.Stateless()
}

// compute notes a tentative execution.
func (t *tentatives) compute(n *node, call machine.Call, result []byte) {
	token, issued := t.w.check.tokens[string(call.Op)]
	if _, executed := t.w.check.places[string(call.Op)]; issued && !executed && n.correct() {
		t.computed[token] = append(t.computed[token], slotResult{call.Seq, sha256.Sum256(result)})
	}
}

// sent requires that a correct replica's tentative reply stands for a Commit (D1), and goes to a client that has asked for it.
func (t *tentatives) sent(n *node, f *wire.Frame) {
	if !n.correct() || !message.IsTentative(f) {
		return
	}
	m, err := message.Decode(t.w.config(f.Epoch), f)
	if err != nil {
		panic("sim: a tentative reply does not decode: " + err.Error())
	}
	p, _ := m.Reply()
	digest, voted := t.w.check.votes[ballot{f.Epoch, f.Author, message.KindCommit, p.View, p.Seq}]
	if !voted || !n.seen.certs[message.Vote{View: p.View, Seq: p.Seq, Digest: digest}] {
		t.w.violate(n, "D1", "sent a tentative reply without a durable certificate of its view, slot "+strconv.Itoa(int(p.Seq)))
	}
	if q := (message.Request{Number: p.Number}); !q.AcceptsTentative() {
		t.w.violate(n, "upgrade", "sent a tentative reply to a client that knows none")
	}
}

// accept notes that a client believes a result, and reports whether a correct replica has computed it tentatively.
func (t *tentatives) accept(token int, r slotResult) bool {
	if !slices.Contains(t.computed[token], r) {
		return false
	}
	t.accepted[token] = r
	t.w.mark("tentative result accepted")
	return true
}

// executed checks the first final execution of an operation.
func (t *tentatives) executed(n *node, token int, final slotResult) {
	if r, ok := t.accepted[token]; ok && r != final {
		t.w.violate(n, "I5", t.w.check.name(token)+" executed with another slot or result than its client has accepted")
	}
	if slices.ContainsFunc(t.computed[token], func(r slotResult) bool { return r != final }) {
		t.w.mark("tentative result dropped")
	}
	delete(t.accepted, token)
	delete(t.computed, token)
}

// finish requires that all accepted operations have executed.
func (t *tentatives) finish() {
	for _, token := range slices.Sorted(maps.Keys(t.accepted)) {
		t.w.violate(nil, "I5", t.w.check.name(token)+" was accepted tentatively and never executed")
	}
}

// strandsCertificate reports whether a frame is lost by the pattern of package lonecert, which one in
// three runs with lossy links has. The loss rate selects them and the replica, so a saved run replays it.
func (w *World) strandsCertificate(from, to *node, f *wire.Frame) bool {
	p := &w.plan
	holder := p.drop / 3 % p.n
	return p.drop%3 == 2 && lonecert.Loses(f, from.id == holder, to.id == holder)
}
