package sim

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Behaviours that burden the others more than they deceive them.

// damaged is f with its last byte changed and its signature as it was.
func damaged(f *wire.Frame) *wire.Frame {
	body := flipped(f.Body, len(f.Body)-1)
	if f.Signature == nil {
		return wire.Encode(f.Header, body)
	}
	return wire.EncodeSigned(f.Header, body, func([]byte) []byte { return f.Signature })
}

// corrupter damages one frame in corruptEvery.
type corrupter struct {
	adversary
	sent int
}

const corruptEvery = 4

func (a *corrupter) pass(f *wire.Frame) *wire.Frame {
	if a.sent++; a.sent%corruptEvery == 0 {
		return damaged(f)
	}
	return f
}

// ToReplica implements host.Outbox.
func (a *corrupter) ToReplica(id int, f *wire.Frame) { a.next.ToReplica(id, a.pass(f)) }

// ToClient implements host.Outbox.
func (a *corrupter) ToClient(key auth.PublicKey, f *wire.Frame) { a.next.ToClient(key, a.pass(f)) }

// delayer sends everything delayTicks late, in order.
type delayer struct {
	adversary
	after func(message.Ticks, func())
	held  []func() // oldest first, at most maxDelayed
}

const (
	delayTicks = 70
	maxDelayed = 1 << 16
)

func (a *delayer) hold(send func()) {
	if len(a.held) == maxDelayed {
		return
	}
	a.held = append(a.held, send)
	a.after(delayTicks, func() {
		oldest := a.held[0]
		a.held = a.held[1:]
		oldest()
	})
}

// ToReplica implements host.Outbox.
func (a *delayer) ToReplica(id int, f *wire.Frame) { a.hold(func() { a.next.ToReplica(id, f) }) }

// ToClient implements host.Outbox.
func (a *delayer) ToClient(key auth.PublicKey, f *wire.Frame) {
	a.hold(func() { a.next.ToClient(key, f) })
}

// flooder sends with each frame the last floodFrames again, one of them damaged
// if it is signed.
type flooder struct {
	adversary
	old  [floodFrames]*wire.Frame
	sent int
}

const floodFrames = 16

// ToReplica implements host.Outbox.
func (a *flooder) ToReplica(id int, f *wire.Frame) {
	a.next.ToReplica(id, f)
	for i, old := range a.old {
		if old == nil {
			break
		}
		if i == a.sent%floodFrames && old.Signature != nil {
			old = damaged(old)
		}
		a.next.ToReplica(id, old)
	}
	a.old[a.sent%floodFrames] = f
	a.sent++
}

// ToClient implements host.Outbox.
func (a *flooder) ToClient(key auth.PublicKey, f *wire.Frame) { a.next.ToClient(key, f) }
