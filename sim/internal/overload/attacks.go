package overload

import (
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// Attack is what hostile hosts do, beside the calls of their Fleet.
type Attack uint8

// Attacks.
const (
	None   Attack = iota
	Greedy        // nothing more: they only call or connect as much as they can

	// These send floodFrames on each link in each tick.
	Retransmission    // of their newest request
	InvalidSignatures // on new requests
	Sessions          // each with one valid request
	Scans
	Fetches // with the key of a replica
	Junk    // votes, with the key of a replica

	// These dial again at once, and always claim to be returning.
	Strangers // whose key is not allowed
	SlowLoris // they send no hello
	Churn     // they leave when they are admitted
	SlowChurn // they leave when that costs them nothing
)

// floodFrames is more than a node can handle.
const floodFrames = 150

func (a Attack) floods() bool         { return a >= Retransmission && a <= Junk }
func (a Attack) ignoresBackoff() bool { return a >= Strangers }

// attack sends the flood of one tick.
func (h *host) attack() {
	for i := 0; i < floodFrames && h.Attack.floods(); i++ {
		switch {
		case h.Attack == Retransmission && h.last != nil:
			h.sendToAll(frame{content: h.last})
		case h.Attack == InvalidSignatures:
			h.sendToAll(h.newSession(forged))
		case h.Attack == Sessions:
			h.sendToAll(h.newSession(request))
		case h.Attack == Scans:
			h.sendToAll(h.newSession(scan))
		case h.Attack == Fetches:
			h.sendToAll(frame{kind: fetch, content: query})
		case h.Attack == Junk:
			h.sendToAll(frame{kind: junk, content: query})
		}
	}
}

// newSession returns a frame that differs from all others.
func (h *host) newSession(kind frameKind) frame {
	h.tokens++
	q := message.Request{Keyspace: []byte("attack"), Session: sessionID(h.id, 1<<30+uint32(h.tokens)), Number: 1}
	return frame{kind: kind, content: message.NewRequest(h.w.cfg, idealsig.Signer{Key: h.key}, q, [][]byte{leaseOp}).Frame()}
}
