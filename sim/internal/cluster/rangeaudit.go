package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// rangeAudit checks the indexed reads of one keyspace [I8]. A read must return the result and revision of a state
// that was the newest at some time between its call and its return. That also orders the reads among themselves.
//
// A client outvotes one false answer, so the audit also compares each answer of a correct replica with the
// state that it names. endSlot, asked and send may be called on a nil audit.
type rangeAudit struct {
	timeline
	w         *world
	readers   []*rangeReader
	questions map[uint64]rangeQuestion // by nonce; bounded by the run
	claimants []*claimant
	doomed    bool // the keyspace is about to be deleted
}

type rangeQuestion struct {
	read  *indexedRead
	point message.ReadPoint
}

// indexedRead is one call of a rangeReader.
type indexedRead struct {
	operation
	audit   *rangeAudit
	keys    kv.Interval    // that it reads at the present revision
	named   bool           // it names its revision instead
	first   int            // the oldest state that it may see; once it is done, the oldest that it can have seen
	missing missingWrites  // in that state, when it began
	results map[int][]byte // of the reference, by state; emptied when it is done
	stale   *staleRead     // nil: it must be linearizable

	unordered bool            // it has ended without a slot
	horizon   session.Horizon // that it has returned
}

func (w *world) auditRanges(k *keyspace) *rangeAudit {
	w.truth.ranges = w.newRangeAudit(k)
	return w.truth.ranges
}

func (w *world) newRangeAudit(k *keyspace) *rangeAudit {
	a := &rangeAudit{timeline: timeline{k: k}, w: w, questions: map[uint64]rangeQuestion{}}
	a.record(k.owner)
	return a
}

// endSlot follows the first execution of a slot.
func (a *rangeAudit) endSlot(n *node, l *ledger, calls []execution) {
	if a == nil || (a.k.owner != l && a.states[a.last()].in != l) {
		return
	}
	if a.doomed && len(a.k.machineRowsIn(l)) == 1 {
		a.doomed = false
		a.k.restartFrom(l)
		for _, r := range a.readers { // see operation.purged
			r.current.purged = r.current.executed != nil
		}
		a.w.reach("keyspace deleted", n, l.id)
	}
	a.record(l)
	for _, x := range calls {
		op, _ := kv.DecodeOp(x.Op) // the hostile client damages some
		if _, ok := op.(kv.Compact); ok {
			a.w.reach("history compacted", n, l.id)
		} else if del, ok := op.(kv.DeleteRange); ok && bytes.Equal(del.Key, bulkPrefix) {
			a.w.reach("delete deferred", n, l.id)
		}
	}
}

// begin returns a read that starts now.
func (a *rangeAudit) begin(op kv.Op, keys kv.Interval) *indexedRead {
	d := &indexedRead{operation: operation{bytes: op.Encode()}, audit: a, keys: keys, first: a.last(), results: map[int][]byte{}}
	d.indexed = d
	if r, ok := op.(kv.Range); ok {
		d.named = r.Revision > 0
	}
	if a.k.behind {
		d.first++
		a.w.Coverage["ranges after a tentative result"]++
	} else if d.missing = a.missing(); len(d.missing.keys) > 0 && d.missing.affect(keys) {
		a.w.Coverage["ranges of committed locks"]++
	}
	return d
}

func (d *indexedRead) resultIn(state int) []byte {
	if d.results[state] == nil {
		d.results[state] = d.audit.read(state, &d.operation)
	}
	return d.results[state]
}

// check judges a read that was not ordered.
func (d *indexedRead) check(done session.Completion) {
	why := d.findState(done)
	d.audit.w.require(why == "", "I8: a range of %s at revision %d %s", d.audit.k.name, done.Version, why)
}

// findState moves first on to the oldest state that explains a result, or says why there is none.
func (d *indexedRead) findState(done session.Completion) (why string) {
	a := d.audit
	why = "is not linearizable"
	result, err := kv.DecodeResult(done.Result)
	a.w.require(err == nil, "I8: a range of %s has a malformed result", a.k.name)
	exact := d.exact && result.Code != kv.CodeCompacted // a replica knows only its present compaction
	for state := d.first; state <= a.last(); state++ {
		switch {
		case exact && a.revision(state) != done.Version, !bytes.Equal(d.resultIn(state), done.Result):
		case !d.named && (a.states[state].missing.affect(d.keys) || (state == d.first && d.missing.affect(d.keys))):
			why = "misses a committed write"
		default:
			d.first, d.horizon, d.unordered = state, done.Horizon, true
			return ""
		}
	}
	return why
}

// asked is told of each frame that a client sends.
func (a *rangeAudit) asked(c *client, f *wire.Frame) {
	o := c.open[c.tokens]
	if a == nil || o == nil || o.indexed == nil || message.Kind(f.Kind) != message.KindRead {
		return
	}
	m, err := message.Decode(c.core.Config(), f)
	if err != nil { // the client has just learned of other members
		return
	}
	q, _ := m.Read()
	if _, point, ok := q.CutPoint(); ok {
		a.w.logf("reader %x asks question %d: %+v", c.key[:2], uint16(q.Nonce), point)
		a.questions[q.Nonce] = rangeQuestion{o.indexed, point}
	}
}

// send is told of each frame that a node sends. It reports whether a claimant has replaced the frame.
func (a *rangeAudit) send(n *node, to auth.PublicKey, f *wire.Frame) bool {
	if a == nil {
		return false
	}
	r, answer := n.readAnswer(f)
	if answer == nil {
		return false
	}
	slot, indexed := answer.SlotRead()
	q, known := a.questions[answer.Nonce]
	if !indexed || !known {
		return false
	}
	a.w.logf("node %d answers question %d from slot %d of %d: kind %d, revision %d", n.id, uint16(answer.Nonce), slot, answer.Seq, answer.Items[0].Kind, answer.Items[0].Version)
	if n.lies() {
		at := slices.IndexFunc(a.claimants, func(c *claimant) bool { return c.n == n })
		if at >= 0 {
			a.claimants[at].answer(r.cfg, to, answer)
		}
		return at >= 0
	}
	a.checkAnswer(r, q, answer)
	for _, c := range a.claimants {
		c.overhear(r.cfg, to, answer)
	}
	return false
}

// readAnswer returns the answer to a read in one of the node's own frames, or nil, and the replica that gives it.
func (n *node) readAnswer(f *wire.Frame) (*replica, *message.ReadAnswer) {
	if message.Kind(f.Kind) != message.KindReadAnswer {
		return nil, nil
	}
	r := n.replica(f.Group)
	if r == nil || r.cfg == nil {
		return nil, nil
	}
	m, err := message.Decode(r.cfg, f)
	if err != nil { // its epoch has ended
		return nil, nil
	}
	answer, _ := m.ReadAnswer()
	return r, answer
}

func (a *rangeAudit) checkAnswer(from *replica, q rangeQuestion, answer *message.ReadAnswer) {
	slot, _ := answer.SlotRead()
	w, item, state := a.w, answer.Items[0], a.find(from.id, slot)
	if item.Kind != message.ReadRows || state < 0 {
		return
	}
	matches := func(state int) bool {
		if item.Full {
			return bytes.Equal(item.Result, q.read.resultIn(state))
		}
		if item.Digest == message.ResultDigest(q.read.resultIn(state)) {
			return true
		}
		w.Coverage["witnesses by row digests"]++
		return q.point.RowDigests && item.Digest == a.outlineDigest(state, q.read.resultIn(state))
	}
	if len(answer.Items) > 2 {
		w.Coverage["pages with row digests"]++
	}
	// A named revision may have been compacted since that slot.
	same := matches(state) || (q.read.named && matches(a.find(from.id, answer.Seq)))
	w.require(same && item.Version == a.revision(state), "I8: node %d misreads the state of %s after slot %d", from.n.id, a.k.name, slot)
	if item.Version != a.revision(a.find(from.id, answer.Seq)) {
		w.Coverage["answers from a past revision"]++
	}
	if q.point.Long {
		w.Coverage["answers of workers"]++
	}
}
