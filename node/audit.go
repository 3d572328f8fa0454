package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/auditlog"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/transport"
)

// minAuditQueue holds several of the largest batches, in bytes.
const minAuditQueue = 32 << 20

// auditQueueShare divides the memory budget to give the size of the queue.
const auditQueueShare = 16

// openAudit opens the audit log, if the options name one. The data directory must be locked.
func (n *Node) openAudit() (err error) {
	o := &n.o
	if o.AuditLog == "" {
		return nil
	}
	n.audit, err = auditlog.Open(auditlog.Options{Path: o.AuditLog, Dir: o.Dir, Reads: o.AuditReads, Reopen: o.AuditReopen,
		QueueBytes: max(minAuditQueue, int(o.Memory/auditQueueShare)), Cluster: n.folder.Genesis.ID(), Node: n.folder.ID, Machine: o.Machine, Log: o.Log})
	n.peers.refused = func(e transport.Event) {
		n.audit.Observed(0, trail.Event{Kind: trail.Connection, Refusal: trail.Denied, Client: e.Key, Op: []byte(e.Addr)})
	}
	return err
}

// beginAudit accounts for the slots that the replica's store has already, and connects its host to the log.
func (r *replica) beginAudit(o *host.Options) {
	log, why := r.node.audit, auditlog.NotRecorded
	if log == nil {
		return
	}
	if r.node.core != nil && !r.node.core.Recovering(r.first.Group) {
		why = auditlog.Joined
	}
	log.Skip(r.first.Group, uint64(r.first.Base.Seq), auditlog.Recovery)
	log.Skip(r.first.Group, o.Store.Applied(), why)
	o.Audit = log
}

func (n *Node) reportAudit() *control.Audit {
	s := n.audit.Stats()
	return &control.Audit{Enabled: n.audit != nil, Reads: n.o.AuditReads, Blocked: s.Blocked, Dropped: s.Dropped}
}

func collectAudit(all series, log *auditlog.Log) {
	s := log.Stats()
	all.flag("tagma_audit_enabled", "Whether the node writes an audit log.", log != nil)
	all.flag("tagma_audit_blocked", "Whether writes to the audit log fail or stall.", s.Blocked)
	all.emit("tagma_audit_dropped_total", "Operations that found the audit log's queue full.", prometheus.CounterValue, float64(s.Dropped))
	all.emit("tagma_audit_suppressed_total", "Refusals beyond the audit log's rate limits.", prometheus.CounterValue, float64(s.Suppressed))
	all.emit("tagma_audit_gap_slots_total", "Slots that the audit log has marked as missing.", prometheus.CounterValue, float64(s.GapSlots))
}
