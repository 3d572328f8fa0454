package host

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// Protocol returns the protocol version under which the next slot executes.
func (h *Host) Protocol() int { return h.exec.Protocol() }

// Judge implements pbft.Judge from the executed state.
func (h *Host) Judge(q *message.Request, now int64) pbft.Admission {
	a, full := h.exec.Judge(q, now)
	if full {
		h.local.Reached(control.LimitSessions, q.Client)
	}
	if a == pbft.Admissible && h.diverged() && !h.ordersWhileDiverged(q) {
		return pbft.NotNow
	}
	return a
}

// Due implements pbft.Judge: it is the time of the clocks at which something falls due
// next, 0 if nothing does. Drivers begin a round then, though nobody asks for one.
func (h *Host) Due() int64 {
	if h.replica == nil || h.diverged() {
		return 0
	}
	return h.local.NextSlot()
}

// MachineVersion returns the version of the machine's logic under which the next slot executes.
func (h *Host) MachineVersion() int { return h.exec.MachineVersion() }

// lacksMachine reports whether the state has needed a version that the machine lacks. The
// replica does nothing from then on, and Err tells its driver why.
func (h *Host) lacksMachine() bool {
	if h.unsupported == nil {
		h.unsupported = h.exec.CheckMachine()
	}
	return h.unsupported != nil
}

// execute runs one committed batch, and carries out its outcome.
func (h *Host) execute(o *pbft.Ordered) {
	if h.lacksMachine() {
		return
	}
	h.ahead.Batch(h.state.Rows, o.Requests)
	out := h.exec.Execute(o)
	h.local.Executed(o, &out.Report)
	h.reader.Executed(&out.Report)
	h.fast.executed(h.now, o)
	h.backlog.executed(o, out)
	for i := range out.Replies {
		r := &out.Replies[i]
		if q := r.Request; len(r.Result) > message.ShortResult && session.Designated(q.Session, q.Number, len(h.cfg.Members)) != h.self {
			r.Full, r.Result = false, nil // only one replica sends a long result; the others send its digest
		}
		h.send(r)
	}
	for _, q := range out.Postponed {
		h.inputs = append(h.inputs, pbft.Postponed{Request: q})
	}
	if len(out.Postponed) > 0 && h.replica != nil {
		h.replica.CostLimitReached(o.Seq)
	}
	if o.MayEnd {
		h.inputs = append(h.inputs, pbft.Ended{Seq: o.Seq, Over: !h.state.Next.IsZero()})
	}
	for _, hash := range out.Defragment {
		h.defrag.request(hash)
	}
	h.serving.made += out.Written
	if out.Published {
		h.watchers.dropRefused()
	}
	h.exec.EndSlot()
	h.subscriptions.executed(out)
	for _, keyspace := range out.Changed {
		h.watchers.tell(keyspace)
	}
	if len(out.Defragment) > 0 && h.replica != nil && h.stateSync.wanted == nil {
		h.defrag.start(h.now, h.state, h.exec)
	}
	if h.deferral.executed(h.now, o.Seq, out.Deferred) && h.replica != nil {
		h.replica.SkipCheckpoint()
	}
	if out.Boundary || slices.Contains(h.state.checkpoints.signed, o.Seq) {
		h.sign(out.Boundary)
	}
}

// reply answers the client of q outside a slot.
func (h *Host) reply(q *message.Request, p message.Reply) {
	if p.Status == message.Busy {
		h.local.Reached(control.LimitPendingRequests, q.Client)
	}
	if r := (exec.Reply{Request: q, Reply: p}); h.exec.Address(&r) {
		h.exec.ObserveRefusal(&r)
		h.send(&r)
	}
}

func (h *Host) send(r *exec.Reply) {
	if h.state.Rows.Err() != nil || h.replica == nil { // made from rows that could not be read (D6), or long ago
		return
	}
	if h.refuseDiverged(r.Request.Client, r.Request.Keyspace) {
		return
	}
	h.refuse(r.Request.Client, 0, r.Request.Keyspace, r.Reason)
	r.View = h.replica.View()
	h.outbox.ToClient(r.Request.Client, r.Frame(h.cfg, h.self))
}

// answered answers a request that has executed or never can, and reports whether it did.
func (h *Host) answered(q *message.Request) bool {
	p, ok := h.exec.Answer(q)
	if ok {
		h.reply(q, p)
	}
	return ok
}

// answerRead answers a read that has passed the read barrier.
func (h *Host) answerRead(d *pbft.DueRead) {
	if d.Crowded {
		h.local.Reached(control.LimitWaitingReads, d.Client)
	}
	if h.subscriptions.carries(d.Read) {
		h.subscriptions.open(d)
		return
	}
	if isUsageQuery(d.Read) && h.answerQuery(d.Client, d.Read) {
		return
	}
	if read, point, ok := d.Read.CutPoint(); ok {
		d = &pbft.DueRead{Reading: pbft.Reading{Client: d.Client, Read: read}, Late: d.Late}
		if h.reader.IndexesReads() && !d.Late { // another machine answers it as a plain read
			h.reads.add(d.Reading, point)
			return
		}
	}
	a, reason := h.reader.Read(d, h.self)
	h.refuse(d.Client, d.Read.Nonce, d.Read.Keyspace, reason)
	if h.state.Rows.Err() != nil {
		return // made from rows that could not be read (D6)
	}
	h.outbox.ToClient(d.Client, a.Frame(h.cfg, h.self))
}

// answerQuery answers a read that is meant for Options.Query, and reports whether
// it was one. It bypasses the read barrier: the answer describes this process,
// and is most needed when the replica lags or the group has no quorum.
func (h *Host) answerQuery(client auth.PublicKey, q *message.Read) bool {
	if h.o.Query == nil || len(q.Ops) != 1 || !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	result := h.spaceReport(client, q.Ops[0])
	if result == nil {
		result = h.o.Query(q.Ops[0])
	}
	if result == nil {
		return false
	}
	answer := message.ReadAnswer{Nonce: q.Nonce, Items: []message.ReadItem{{Digest: message.ResultDigest(result), Full: true, Result: result}}}
	h.outbox.ToClient(client, answer.Frame(h.cfg, h.self))
	return true
}

// isUsageQuery reports whether a read asks for a keyspace's size. That includes the writes which the
// replica has answered, so it waits at the read barrier while one of them is tentative.
func isUsageQuery(q *message.Read) bool {
	return bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) && len(q.Ops) == 1 && bytes.HasPrefix(q.Ops[0], []byte(control.UsageQuery))
}

// spaceReport answers a control.UsageQuery, QuotaQuery, PermanentQuery or DefragQuery
// from this replica's state, and anything else with nil.
func (h *Host) spaceReport(client auth.PublicKey, op []byte) []byte {
	if keyspace, ok := bytes.CutPrefix(op, []byte(control.QuotaQuery)); ok && h.replica != nil {
		if q := h.exec.BlockingQuota(client, keyspace); q != nil {
			return codec.Encode(q)
		}
	}
	if keyspace, ok := bytes.CutPrefix(op, []byte(control.PermanentQuery)); ok && h.replica != nil {
		return h.reader.Permanence(client, keyspace)
	}
	if keyspace, ok := bytes.CutPrefix(op, []byte(control.DefragQuery)); ok && h.replica != nil {
		if _, allowed := h.reader.Usage(client, keyspace); allowed {
			return h.defrag.outcome(sha256.Sum256(keyspace))
		}
	}
	keyspace, ok := bytes.CutPrefix(op, []byte(control.UsageQuery))
	if !ok || h.replica == nil {
		return nil
	}
	report, ok := h.reader.Usage(client, keyspace)
	if !ok {
		return nil
	}
	hash := sha256.Sum256(keyspace)
	report.DiskBytes = h.state.Rows.DiskBytes(hash)
	report.Defragmenting, report.View = h.defrag.includes(hash), int64(h.replica.View())
	return report.Encode()
}
