package wideops

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// A habit with Options.Stored searches for the most expensive single operation on a full shard. It names
// the stored keys, reads and deletes ranges of them, and makes lists as long as a shard allows.

// scatter is a prime, so that stepping by it names every stored key once, far from the one before.
const scatter = 104_729

func (h *Habit) searches() bool { return len(h.Stored) > 0 }

func (h *Habit) storedKey() []byte {
	h.counters["stored key"]++
	return h.Stored[h.counters["stored key"]*scatter%len(h.Stored)]
}

// storedRange is the next of a series of ranges, which overlap or follow each other.
func (h *Habit) storedRange() kv.Interval {
	width := h.choice("keys of a range", 1, 8, 100, 250, 500, 1000, 4000, 16_000, 30_000, 60_000, len(h.Stored))
	first := h.counters["stored range"] % len(h.Stored)
	h.counters["stored range"] += []int{1, width}[h.choice("disjoint", 0, 1, 1)]
	return kv.Interval{Key: h.Stored[first], End: slices.Concat(h.Stored[min(first+width, len(h.Stored))-1], []byte{0})}
}

// listLength is up to the longest list of a shard's transaction.
func (h *Habit) listLength(subject string) int {
	longest := kv.LimitsAt(protocol.Newest, machine.Limits{}).ForShard().TxnOps
	fitting := kv.OpCeiling / (2*len(h.Stored[0]) + 64)
	return min(fitting, h.choice(subject, 1, 2, 8, 32, kv.MaxTxnOps, 2*kv.MaxTxnOps, 1024, 1750, 2048, 2200, 3500, longest))
}

// storedTxn has puts, deletes or reads of some keys. Its branch is longer still if it may nest.
func (h *Habit) storedTxn(keys func() kv.Interval, flat bool) kv.Txn {
	count := h.listLength("entries")
	op := []func() kv.Op{
		func() kv.Op { return kv.Put{Key: h.key(), Value: h.value(), PrevKV: h.flag("previous")} },
		func() kv.Op { return kv.DeleteRange{Interval: keys(), PrevKV: h.flag("previous")} },
		func() kv.Op { return h.read(keys()) },
		h.put,
	}
	if flat {
		op = op[:3]
	}
	first, second := op[h.Choose(len(op))], op[h.Choose(len(op))]
	txn := kv.Txn{Then: list(count, first), Else: list(count*h.choice("else", 0, 1), second)}
	if h.flag("mixed") {
		txn.Then = append(txn.Then[:count/2], list(count-count/2, second)...)
	}
	switch {
	case flat || !h.flag("nested"):
	case h.flag("both nested branches"):
		txn.Then = []kv.Op{kv.Txn{Then: list(count/2, first), Else: list(max(count/2-1, 0), second)}}
	default:
		txn.Then = nil
		for range min(h.choice("nested transactions", 1, 2, 3, 63), kv.TxnOpsCeiling/count-1) {
			txn.Then = append(txn.Then, kv.Txn{Then: list(count, first)})
		}
		txn.Then = append(txn.Then, second())
	}
	target := kv.Target(h.choice("target", int(kv.TargetMod), int(kv.TargetVersion), int(kv.TargetValue)))
	txn.Compares = list(count*h.choice("compares", 0, 1), func() kv.Compare {
		c := kv.Compare{Interval: keys(), Target: target, Relation: kv.NotEqual, Number: -1}
		if target == kv.TargetValue {
			c.Number, c.Value = 0, []byte("other")
		}
		return c
	})
	return txn
}

// storedRead varies all that decides how a range is read.
func (h *Habit) storedRead(keys kv.Interval) kv.Op {
	op := kv.Range{Interval: keys, Descending: h.flag("descending"), NoCount: h.flag("no count"), KeysOnly: h.flag("keys only")}
	op.SortBy = kv.Target(h.choice("sort", int(kv.TargetKey), int(kv.TargetMod), int(kv.TargetCreate), int(kv.TargetValue)))
	op.Limit = int64(h.choice("limit", 0, 1, 1000))
	if len(keys.End) > 0 {
		op.CountOnly, op.Part = h.choice("count", 0, 0, 1) == 1, h.choice("part", 0, 0, 1) == 1
		op.Revision = int64(h.choice("past", 0, 0, 2))
	}
	return op
}

// storedReplay puts or deletes as many keys as its size allows.
func (h *Habit) storedReplay() kv.Op {
	revision := h.revision() << 32
	most := kv.LimitsAt(protocol.Newest, machine.Limits{}).ReplayEvents()
	count := min(kv.OpCeiling/(len(h.Stored[0])+64), h.choice("events", most, most, 1<<16-1))
	return kv.Replay{Revision: revision, Events: list(count, func() kv.Event {
		if h.flag("deleted") {
			return kv.Event{Deleted: true, KV: kv.KV{Key: h.key(), Mod: revision}}
		}
		return kv.Event{KV: kv.KV{Key: h.key(), Create: revision, Mod: revision, Version: 1}}
	})}
}

// Variety says how many habits a search should draw with a lead, compared with the simplest one.
func Variety(lead int) uint64 {
	switch kinds[lead].name {
	case "Txn":
		return 40
	case "Range", "Prepare", "Access":
		return 10
	case "DeleteRange", "Replay", "ReadPart":
		return 3
	}
	return 1
}
