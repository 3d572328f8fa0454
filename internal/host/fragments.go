package host

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// Fragments offers a Combiner whatever a stopped replica's store has. The store may be salvaged,
// or in the middle of a transfer. It must not change while the Fragments are in use.
type Fragments struct {
	items engine.Stored
	head  *engine.Head // nil if it is lost, or of no slot
	slot  message.Seq  // of head
}

// OpenFragments writes nothing to the store.
func OpenFragments(store Store, group uint64) *Fragments {
	f := &Fragments{items: engine.OpenStored(store, group)}
	if head, _ := engine.SurvivingHead(store, group); head != nil {
		if record, err := exec.DecodeRecord(head.Record); err == nil && !record.Partial {
			f.head, f.slot = head, message.Seq(record.Seq)
		}
	}
	return f
}

// Slot returns the slot whose state the store claims to have saved, or 0.
func (f *Fragments) Slot() message.Seq { return f.slot }

// Serve is like Plane.Serve, but holds no checkpoint.
func (f *Fragments) Serve(cfg *message.Config, seat int, frame *wire.Frame) *wire.Frame {
	return serveFetch(cfg, seat, frame, f.answer)
}

func (f *Fragments) answer(fetch *message.StateFetch) (items [][]byte, held bool) {
	switch {
	case fetch.Seq != anySlot:
		return nil, false
	case fetch.Part != message.StateHead:
		items, _ = storedItems(f.items, fetch)
	case f.head != nil:
		items = [][]byte{f.head.Encode()}
	}
	return items, true
}

// serveFetch answers a frame with a message.StateFetch in the name of a seat, and returns nil for anything else.
func serveFetch(cfg *message.Config, seat int, f *wire.Frame, answer func(*message.StateFetch) (items [][]byte, held bool)) *wire.Frame {
	if message.Kind(f.Kind) != message.KindStateFetch || seat < 0 || seat >= len(cfg.Members) {
		return nil
	}
	m, err := message.Decode(cfg, f)
	if err != nil {
		return nil
	}
	fetch, _ := m.StateFetch()
	blob := &message.StateBlob{ID: fetch.ID}
	blob.Items, blob.Held = answer(fetch)
	return blob.Frame(cfg, seat)
}
