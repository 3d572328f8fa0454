package etcdmigrate

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// history is the part of a snapshot that is readable at the revision floor or later. A file
// can hold more, because etcd compacts in the background.
type history struct {
	snapshot *Snapshot
	limits   kv.Limits
	floor    int64
	atFloor  map[string]int64 // mod revision of each key that exists at floor
}

func readHistory(ctx context.Context, s *Snapshot, floor int64, limits kv.Limits) (*history, error) {
	h := &history{snapshot: s, limits: limits, floor: floor, atFloor: map[string]int64{}}
	return h, s.Events(func(e kv.Event) error {
		switch {
		case e.KV.Mod > floor:
		case e.Deleted:
			delete(h.atFloor, string(e.KV.Key))
		default:
			h.atFloor[string(e.KV.Key)] = e.KV.Mod
		}
		return ctx.Err()
	})
}

// revisions calls yield with the events of each revision, in order.
func (h *history) revisions(ctx context.Context, yield func([]kv.Event) error) error {
	var events []kv.Event
	flush := func() error {
		visible := h.visible(events)
		if events = nil; len(visible) == 0 {
			return nil
		}
		return yield(visible)
	}
	err := h.snapshot.Events(func(e kv.Event) error {
		if len(events) > 0 && events[0].KV.Mod != e.KV.Mod {
			if err := flush(); err != nil {
				return err
			}
		}
		events = append(events, e)
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	return flush()
}

// visible drops the compacted events of one revision. Deletes at the floor itself matter only
// to a watch that starts there, so they are kept only if they are within the limits.
func (h *history) visible(events []kv.Event) []kv.Event {
	if len(events) == 0 || events[0].KV.Mod > h.floor {
		return events
	}
	if events[0].KV.Mod == h.floor && fitsReplay(h.limits, events) && checkSizes(h.limits, events) == nil {
		return events
	}
	return slices.DeleteFunc(events, func(e kv.Event) bool { return e.Deleted || h.atFloor[string(e.KV.Key)] != e.KV.Mod })
}
