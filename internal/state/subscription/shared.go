package subscription

import "github.com/tagma-db/tagma/internal/state/changes"

// sharedEvent is an event of the tail: the events that some subscriber has not acknowledged yet.
// It has the heads of its rows. Subscribers without row digests get it without them.
type sharedEvent struct {
	Event
	digests digests
	plain   *digests // of the event without heads; nil until one of those subscribers needs them
	holders int      // entries of backlogs

	changeHead, previousHead uint8 // bytes at the end of each part
}

// sharedEventBytes covers a sharedEvent and its plain digests, without the bytes of the event.
const sharedEventBytes = 208

func newSharedEvent(e changes.Event) *sharedEvent {
	x := Encode(e)
	return &sharedEvent{Event: x, digests: x.digestsWith(e), changeHead: uint8(headBytes(e.Row)), previousHead: uint8(headBytes(e.PreviousRow))}
}

func (e *sharedEvent) memory() int { return sharedEventBytes + len(e.Change) + len(e.Previous) }

func (e *sharedEvent) withoutHeads() Event {
	return Event{Change: e.Change[:len(e.Change)-int(e.changeHead)], Previous: e.Previous[:len(e.Previous)-int(e.previousHead)]}
}

func (e *sharedEvent) plainDigests() digests {
	if e.changeHead+e.previousHead == 0 {
		return e.digests
	}
	if e.plain == nil {
		e.plain = new(e.withoutHeads().digestsWith(changes.Event{}))
	}
	return *e.plain
}
