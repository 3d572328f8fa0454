package host

import (
	"github.com/tagma-db/tagma/host/internal/exec"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Fragments offers a Combiner whatever a stopped replica's store has. The store may be salvaged,
// or in the middle of a transfer. It must not change while the Fragments are in use.
type Fragments struct {
	items engine.Stored
	head  *engine.Head // nil if it is lost, or of no slot
	slot  pbft.Seq     // of head
}

// OpenFragments writes nothing to the store.
func OpenFragments(store Store, group uint64) *Fragments {
	f := &Fragments{items: engine.OpenStored(store, group)}
	if head, _ := engine.SurvivingHead(store, group); head != nil {
		if record, err := exec.DecodeRecord(head.Record); err == nil && !record.Partial {
			f.head, f.slot = head, pbft.Seq(record.Seq)
		}
	}
	return f
}

// Slot returns the slot whose state the store claims to have saved, or 0.
func (f *Fragments) Slot() pbft.Seq { return f.slot }

// Serve is like Plane.Serve, but holds no checkpoint.
func (f *Fragments) Serve(cfg *pbft.Config, seat int, frame *wire.Frame) *wire.Frame {
	return serveFetch(cfg, seat, frame, f.answer)
}

func (f *Fragments) answer(fetch *pbft.StateFetch) (items [][]byte, held bool) {
	switch {
	case fetch.Seq != anySlot:
		return nil, false
	case fetch.Part != pbft.StateHead:
		items, _ = storedItems(f.items, fetch)
	case f.head != nil:
		items = [][]byte{f.head.Encode()}
	}
	return items, true
}

// serveFetch answers a frame with a pbft.StateFetch in the name of a seat, and returns nil for anything else.
func serveFetch(cfg *pbft.Config, seat int, f *wire.Frame, answer func(*pbft.StateFetch) (items [][]byte, held bool)) *wire.Frame {
	if pbft.Kind(f.Kind) != pbft.KindStateFetch || seat < 0 || seat >= len(cfg.Members) {
		return nil
	}
	m, err := pbft.Decode(cfg, f)
	if err != nil {
		return nil
	}
	fetch, _ := m.StateFetch()
	blob := &pbft.StateBlob{ID: fetch.ID}
	blob.Items, blob.Held = answer(fetch)
	return blob.Frame(cfg, seat)
}
