package host

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// openDamaged opens a store that holds only what was readable of a damaged one. It takes the first
// of three ways that is possible:
//
//  1. If the log goes back to the first slot, the replica executes all of it again.
//  2. If the store still names its state, the replica repairs that state; see repair.
//  3. Otherwise it fetches a stable checkpoint, and keeps the rows that match.
func (h *Host) openDamaged(rec Recovery, flushed uint64) error {
	s, stored := h.state, h.state.Record
	newcomer := len(rec.Epochs) > 0 && flushed == 0
	replays := flushed == 0 && !newcomer && h.o.Config.Base.Seq == 0 && !stored.Partial
	var head *engine.Head
	if !replays && !newcomer && !stored.Partial && stored.Seq >= flushed {
		head = trustedHead(h.o, rec, message.Seq(stored.Seq))
	}
	s.Record, s.repairing = stored.Unknown(), head != nil
	if head != nil {
		s.store.Commit(stored.Seq) // the store's own note of the slot may be lost
	} else if !replays {
		s.lost()
	}
	if err := s.open(&h.o, s.checkpoints.stable); err != nil {
		return err
	}
	switch {
	case replays:
		s.Rows.Clear()
		s.Record, s.damaged = exec.Record{}, false
	case head != nil:
		s.Record = stored.Unknown()
		h.stateSync.repair = &repair{at: &h.endpoint, into: s.Rows.Import(head), record: stored, log: rec,
			stats: &h.stateSync.repaired, lastID: repairIDs | rec.Boot<<40}
	}
	return nil
}

// trustedHead returns the Head of a damaged store, if that is known to be the one after a slot.
func trustedHead(o Options, rec Recovery, seq message.Seq) *engine.Head {
	head, trusted := engine.SurvivingHead(o.Store, o.Config.Group)
	if log, _ := loadRemains(o, rec); head != nil && log != nil {
		if root, signed := log.signed.roots[seq]; signed {
			trusted = root == head.Root()
		}
	}
	if !trusted {
		return nil
	}
	return head
}

// advanceRepair continues a repair, and resumes execution once it is complete.
func (h *Host) advanceRepair() {
	r := h.stateSync.repair
	if r == nil || h.replica == nil || h.stopping || h.halt != message.ReasonNone {
		return
	}
	r.advance()
	if r.complete() && len(h.state.jobs.pending) == 0 && h.epochs.enterAt == 0 && h.Err() == nil {
		h.resume(r)
	}
}

// resume installs a repaired state, and executes the slots above it that the log has, as Open does.
func (h *Host) resume(r *repair) {
	s, core := h.state, h.replica
	h.stateSync.end()
	h.stateSync.repair, s.damaged, h.flushFrom = nil, false, r.record.Seq
	s.Replace(r.record)
	r.into.Install(s.Seq, s.Encode())
	disk, err := load(h.o, r.log, (*pbft.Restore).Record)
	if err != nil {
		s.jobs.fail(err)
		return
	}
	logs := disk.logs
	for _, e := range h.epochs.known[len(logs):] { // entered during the repair
		logs = append(logs, &pbft.Restore{Config: e.cfg})
	}
	present := logs[len(logs)-1]
	_, signed := present.Kept()
	s.checkpoints.signed = append(signed, s.checkpoints.stable)
	s.jobs.start, s.stagger = nil, nil // the replay waits for its jobs, which bounds its memory
	s.checkpoint(false)

	h.replica = nil // the core has no part in earlier epochs
	h.epochs.replayEnded(logs, s, h.exec, h.execute)
	h.replica, h.inputs = core, nil
	h.epochs.relink(s)
	h.exec.Enter(h.epochs.present().forExecution())
	present.Resume(core, pbft.Applied{Seq: message.Seq(s.Seq), Time: s.Time, History: s.History, Over: h.exec.Over()}, &h.eff)
	h.apply()

	s.checkpoints.signed, s.checkpoints.repeated = nil, len(s.checkpoints.points)
	s.runBeside(&h.o)
	h.closed(h.epochs.closing)
	h.watchers.review()
}

// refuseDamaged tells a client why its operation waits, if the store is damaged.
func (h *Host) refuseDamaged(client auth.PublicKey, keyspace []byte) {
	if h.state.damaged && !bytes.Equal(keyspace, pbft.ClusterKeyspace) {
		h.refuse(client, 0, keyspace, control.Damaged)
	}
}

// Damage describes the damage to the store without naming any key, or returns "".
func (p Plane) Damage() string { return p.h.describeDamage(false) }

// NameLossesTo sets who is told the names of lost keys. A damaged replica cannot read its own policy.
func (p Plane) NameLossesTo(entitled func(auth.PublicKey) bool) { p.h.seesLosses = entitled }

// maxStateBytes is the limit of message.Report.State.
const maxStateBytes = 255

func (h *Host) describeDamage(withNames bool) string {
	if !h.state.damaged {
		return ""
	}
	lost := h.stateSync.repair.lost()
	if t := h.stateSync.transfer; len(lost) == 0 || t != nil && t.into != nil && t.lacking.Len() < len(h.cfg.Members)-1 {
		return control.StoreDamaged + "; it is fetching the damaged items from its peers"
	}
	items, names := h.stateSync.repair.describe(lost, h.state.Rows.Stored(), h.o.Changes)
	text := control.ItemsLost + items
	if withNames {
		text += names
	}
	return strings.ToValidUTF8(text[:min(len(text), maxStateBytes)], "")
}

// describe counts lost items, and names the range that they lie in. source may be nil.
func (r *repair) describe(lost []*missingItem, store engine.Stored, source changes.Source) (items, names string) {
	kind, first, last := "rows", lost[0].row.Key, lost[len(lost)-1].row.Key
	if !r.hasTrees {
		order := func(a, b *missingItem) int { return bytes.Compare(a.node.Lo, b.node.Lo) }
		kind, first, last = "tree nodes", slices.MinFunc(lost, order).node.Lo, slices.MaxFunc(lost, order).node.Hi()
	}
	return fmt.Sprintf("%d of its %s", len(lost), kind), describeRows(store, source, first, last)
}

// describeRows names the ends of a range of rows, as far as their keys tell.
func describeRows(store engine.Stored, source changes.Source, first, last []byte) (text string) {
	for i, key := range [][]byte{first, last} {
		keyspace, row, ok := exec.LocateRow(store, key)
		if !ok {
			continue
		}
		name := "the sessions"
		if namer, ok := source.(changes.RowNamer); ok && row != nil {
			name = namer.NameRow(row)
		} else if row != nil {
			name = fmt.Sprintf("row %.48q", row)
		}
		text += fmt.Sprintf(", %s %s of keyspace %s", []string{"from", "up to"}[i], name, keyspace)
	}
	return text
}
