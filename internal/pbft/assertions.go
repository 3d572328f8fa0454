package pbft

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// These assertions run only if invariants.Enabled, so no peer can stop a real node with one.

// standing is the part of a replica's state that no input may lower.
type standing struct {
	view     message.View
	ordered  message.Seq
	low      message.Seq
	stable   message.Seq
	prepared message.Seq // the read barrier depends on it [I8]
}

func standingOf(r *Replica) standing {
	return standing{view: r.view, ordered: r.exec.ordered, low: r.log.low, prepared: r.log.prepared,
		stable: r.checkpoints.stableSeq()}
}

// assertStep follows a Step.
func (before standing) assertStep(r *Replica) {
	now := standingOf(r)
	if now.view < before.view || now.ordered < before.ordered || now.low < before.low || now.prepared < before.prepared {
		panic(fmt.Sprintf("pbft: a step has gone back from %+v to %+v", before, now))
	}
	if moved := now.low != before.low || now.stable != before.stable; moved && now.low != now.stable {
		panic(fmt.Sprintf("pbft: the low watermark is %d, but the stable checkpoint is %d", now.low, now.stable))
	}
	r.wal.assertAwaits()
}

// assertAwaits checks what onSynced relies on. A record out of order would hold back a commit, or count it too early.
func (d *durability) assertAwaits() {
	byRecord := func(a, b await) int { return cmp.Compare(a.record, b.record) }
	if n := len(d.awaits); !slices.IsSortedFunc(d.awaits, byRecord) || n > 0 && d.awaits[n-1].record > d.appended {
		panic("pbft: what waits for a sync is not in the order of the log")
	}
}

// assertFree precedes the reuse of a cell of the ring for another slot.
func (l *slotLog) assertFree(cell *slot, seq message.Seq) {
	if l.inWindow(cell.seq) {
		panic(fmt.Sprintf("pbft: slot %d displaces the votes of slot %d, which is in the window", seq, cell.seq))
	}
}
