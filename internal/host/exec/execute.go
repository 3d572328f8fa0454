package exec

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/invariants"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
)

// intervalTime is the agreed time, in milliseconds, after which the next slot is a boundary:
// where little is ordered, but all the time, checkpoints would come too rarely to halve a
// time-out that a view change has doubled. A busy group may defer that boundary.
const intervalTime = 2000

// Execute runs one committed batch, which must be that of the next slot, after CheckMachine. The caller
// takes the replies from the Outcome, and then calls EndSlot.
func (x *Executor) Execute(o *pbft.Ordered) *Outcome {
	g, out := &x.state.Record, &x.out
	if uint64(o.Seq) != g.Seq+1 || g.Partial {
		panic("exec: slots out of order")
	}
	previous := g.Time
	t, changed := x.executeRequests(o)
	t.commits.endSlot()
	changed = append(changed, t.alsoChanged...)
	changed = append(changed, x.authority().runTask(t)...)
	out.Defragment = x.saveUsage(t)
	changed = append(changed, x.rollBack(t)...)
	x.noteDue(t, changed)
	x.sweepSessions(t, len(o.Requests) > 0)
	out.Published = x.authority().endSlot(t, o.MayEnd)
	g.bytes += t.replaced + t.changed
	if g.since == 0 {
		g.since = g.Time
	}
	out.Changed, out.Written = changed, t.written()
	out.Boundary = out.Published || g.bytes >= uint64(x.epoch.Config.Params.IntervalSize) || !g.Next.IsZero() || x.periodicBoundary(t, o.Interval, previous)
	out.Deferred = !out.Boundary && g.Time-g.since >= intervalTime
	if out.Boundary {
		g.bytes, g.boundary, g.since = 0, g.Seq, g.Time
	}
	x.reportDue(&out.Report.Due)
	x.endTrail(t.trail)
	if x.supervisor != nil {
		x.supervisor.Executed(Editor{x, t}, changed)
	}
	if invariants.Enabled() {
		assertSlot(o, t, out, g)
	}
	return out
}

// executeRequests is the part of a slot that decides its replies. It returns the keyspaces that may have changed.
func (x *Executor) executeRequests(o *pbft.Ordered) (t *tracked, changed [][]byte) {
	g := &x.state.Record
	next, previous := x.nextDue(), g.Time
	g.Seq, g.History = uint64(o.Seq), o.History
	g.Time, g.Next = max(g.Time, o.Time), wire.Digest{}
	g.protocol = x.Protocol()
	g.RaiseMachine(x.MachineVersion())
	t = x.track()
	t.subscribers, t.report = x.subscribers, &x.out.Report
	t.present, t.history, t.trail = o.Time, o.History, x.beginTrail(o)
	t.yields = len(o.Requests) > 0 && g.Time/splitInterval == previous/splitInterval
	x.authority().beginSlot(t)
	t.commits.expire()
	changed = x.expire(t, next)
	g.bytes += t.replaced
	t.cost, t.replaced = 0, 0 // what falls due takes the room of no request
	for _, q := range o.Requests {
		g.bytes += uint64(len(q.Frame().Raw()))
		t.running = q.Keyspace
		x.authority().executeRequest(t, q)
		if !slices.ContainsFunc(changed, func(keyspace []byte) bool { return bytes.Equal(keyspace, q.Keyspace) }) {
			changed = append(changed, q.Keyspace)
		}
	}
	return t, changed
}

// EndSlot closes the executed slot in the rows, so that a checkpoint or the next slot may
// follow, and lets go of its requests and results.
func (x *Executor) EndSlot() {
	out := &x.out
	clear(out.Replies)
	clear(out.Postponed)
	out.Replies, out.Postponed = out.Replies[:0], out.Postponed[:0]
	out.Report.reset()
	x.state.Rows.EndSlot(x.state.Seq, x.state.Encode())
}

// admitRequest returns the session of an ordered request, and answers one that is not to run.
func (x *Executor) admitRequest(space *scoped, q *message.Request) *session {
	t := space.t
	s := x.openSession(space, q, t.present)
	switch {
	case s.verdict != verdictRun:
	case t.spent():
		s.verdict = verdictLater // it runs in a later batch
		x.out.Postponed = append(x.out.Postponed, q)
	case s.fresh && t.has(protocol.ManySessions) && !x.addRecord(space, q):
		s.verdict = verdictLater
	}
	switch s.verdict {
	case verdictRun, verdictDone: // the latter was executed before, this number or this very request: skipped
	case verdictLater:
		x.auditDenial(t, q)
		x.reply(q, message.Reply{Status: message.Refused})
	default:
		if s.fresh && s.status == message.Expired {
			x.shut(space, q) // a later batch may have an earlier time
		}
		x.auditDenial(t, q)
		x.reply(q, message.Reply{Status: s.status, Seq: message.Seq(x.state.Seq)})
	}
	return s
}

// executeRequest runs one request at most once and answers its client.
func (x *Executor) executeRequest(t *tracked, q *message.Request) {
	space, calls := t.scope(q.Keyspace, partSessions), x.callsIn(t, q.Keyspace)
	s := x.admitRequest(space, q)
	x.tellAdmission(t, q, s)
	if s.verdict != verdictRun {
		return
	}
	if s.fresh {
		x.countKeyspace(space, q)
	}
	rows := t.metered(q.Keyspace)
	call := x.authority().orderedCall(t, q)
	var w wire.Writer
	left, begun, answered := message.MaxResult-4*q.Count, 0, 0
	cost, replaced := t.cost, t.replaced // what stands before it in the batch cuts no request short
	before := rows.usage.causes()
	t.uncharged = 0
	var costly attribution.Operation
	q.Each(func(op []byte) {
		if begun > 0 && (t.endsRequest(q, begun, t.cost-cost) || t.replaced-replaced > maxReplaced || len(w.B) > maxAnswers) {
			message.EncodeLeftOut(&w)
			return
		}
		begun++
		call.Op = op
		defer func(cost, scanned int) { costly.Note(op, t.cost-cost, t.scanned-scanned) }(t.cost, t.scanned)
		var result []byte
		var status message.ReplyStatus
		if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
			sealed := t.sealed()
			result = x.authority().executeCluster(t, q.Client, op)
			t.awaitJump(sealed)
		} else if result, status = calls.execute(x.Machine, rows, call); status != message.Done {
			message.EncodeRejected(&w, status)
			t.auditOp(q, op, nil, status)
			return
		} else if rows.waited() {
			message.EncodeLeftOut(&w)
			return
		} else {
			answered++
		}
		if len(result) > left {
			result = nil // too large: an empty result says so
		}
		left -= len(result)
		message.EncodeResults(&w, result)
		t.auditOp(q, op, w.B[len(w.B)-len(result):], message.Done) // the machine may reuse its buffer
	})
	use := Use{Request: q, Hash: wire.Digest(rows.prefix[1:]), Operations: answered,
		Use: attribution.Use{Client: q.Client, Keyspace: q.Keyspace, Calls: begun, Cost: t.cost - cost, Costly: costly}}
	result := message.Reply{Status: message.Done, Seq: message.Seq(x.state.Seq), Digest: message.ResultDigest(w.B), Full: true, Result: w.B}
	old := *s
	s.save(space, q, &result, x.state.Time, t.present)
	if t.has(protocol.ManySessions) {
		x.countResults(space, q, old.cached, s.cached)
	}
	use.ResultGrowth = s.resultBytes() - old.resultBytes()
	use.Extra = ExtraWork(t.cost-cost-t.uncharged, begun, len(q.Frame().Raw()))
	use.noteCauses(rows.usage, before)
	t.report.Uses = append(t.report.Uses, use)
	x.reply(q, result)
}

// reply adds an answer to the outcome of the slot.
func (x *Executor) reply(q *message.Request, p message.Reply) {
	if r := (Reply{Request: q, Reply: p}); x.Address(&r) {
		x.out.Replies = append(x.out.Replies, r)
	}
}
