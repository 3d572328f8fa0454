package kv

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// From protocol version 8 on, a table can keep its history for longer or shorter than the cluster's
// setting says. Each shard stores the table's periods in a row, which splits, moves and backups copy like
// any other. A stream has a period of its own, so that neither the table's owner nor an operator can trim it by accident.
//
//	retention  57 → table's period 8, stream's period 8; absent if both are 0
const (
	tagRetention   = 57
	opSetRetention = 96
	opGetRetention = 97
)

var retentionKey = []byte{tagRetention}

// The bounds of a period of history, in milliseconds.
const (
	MinHistory = 1000
	MaxHistory = 87_600 * 3_600_000
	// AllHistory as a period keeps the history for ever.
	AllHistory = MaxHistory + 1
)

// SetRetention sets for how long a shard of a growing table keeps its history; package client uses it for a
// Table. It fails with CodeNoShard in any other keyspace. It needs protocol version 8, and the root role
// if authentication is enabled. It works at the quota, because a shorter history frees space.
type SetRetention struct {
	Millis int64 // from MinHistory to AllHistory, or 0 to remove the period
	Stream bool  // set the period of the table's stream, and not the table's own
}

// GetRetention reads what SetRetention has set. It needs protocol version 8. Any user may ask.
type GetRetention struct{}

// RetentionReply answers GetRetention and SetRetention. A shard keeps the longer of its two periods.
type RetentionReply struct {
	Millis       int64 // 0: the cluster's setting applies
	StreamMillis int64 // 0: the table has no stream
}

// Encode implements Op.
func (op SetRetention) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op GetRetention) Encode() []byte { return encoded(op) }

func (op SetRetention) encode(w *wire.Writer) {
	w.U8(opSetRetention)
	w.I64(op.Millis)
	w.Bool(op.Stream)
}

func (GetRetention) encode(w *wire.Writer) { w.U8(opGetRetention) }

func (r RetentionReply) encode(w *wire.Writer) {
	w.U8(opGetRetention)
	w.I64(r.Millis)
	w.I64(r.StreamMillis)
}

func (d *decoder) retentionOp(code uint8) Op {
	if code == opGetRetention {
		return GetRetention{}
	}
	return SetRetention{Millis: d.retention(), Stream: d.Bool()}
}

func (d *decoder) retentionReply() RetentionReply {
	return RetentionReply{Millis: d.retention(), StreamMillis: d.retention()}
}

func (d *decoder) retention() int64 {
	millis := d.I64()
	if millis != 0 && (millis < MinHistory || millis > AllHistory) {
		d.Fail()
	}
	return millis
}

func readRetention(rows machine.Rows) RetentionReply {
	value, ok := rows.Get(retentionKey)
	if !ok {
		return RetentionReply{}
	}
	d := decoder{Reader: wire.NewReader(value)}
	periods := d.retentionReply()
	if d.Done() != nil {
		panic("kv: the row of the table's history is corrupt")
	}
	return periods
}

func (s *store) setRetention(op SetRetention) (Reply, Code) {
	if s.shard != servingShard {
		return nil, CodeNoShard
	}
	periods := readRetention(s.rows)
	if op.Stream {
		periods.StreamMillis = op.Millis
	} else {
		periods.Millis = op.Millis
	}
	if periods == (RetentionReply{}) {
		s.rows.Delete(retentionKey)
	} else {
		var w wire.Writer
		w.I64(periods.Millis)
		w.I64(periods.StreamMillis)
		s.rows.Set(retentionKey, w.B)
	}
	s.reviewHistory()
	return periods, CodeOK
}

// period is for how long a shard keeps its history.
type period struct {
	millis         int64 // 0: for ever
	followsCluster bool  // the cluster's setting may change it
}

func historyPeriod(rows machine.Rows) period {
	if machine.IsPermanent(rows) {
		return period{}
	}
	own := readRetention(rows)
	p := period{millis: own.Millis}
	if own.Millis == 0 {
		p = period{millis: cmp.Or(machine.HistoryOf(rows), AllHistory), followsCluster: true}
	}
	if p.millis = max(p.millis, own.StreamMillis); p.millis == AllHistory {
		p.millis = 0
	}
	return p
}
