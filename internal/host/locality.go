package host

import (
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Leads reports whether the replica is the primary of an active view.
func (p Plane) Leads() bool { return !p.Retired() && p.h.replica.Leads() }

// UpToDate is [pbft.Replica.UpToDate]. The replica must not be Retired.
func (p Plane) UpToDate(seat int, since message.Ticks) bool { return p.h.replica.UpToDate(seat, since) }

// Handover makes a primary abdicate.
func (p Plane) Handover() {
	if !p.Retired() {
		p.h.step(pbft.Handover{})
	}
}

// Primary returns the seat of the primary, and whether the replica votes in its view.
func (p Plane) Primary() (seat int, voting bool) {
	if p.Retired() {
		return 0, false
	}
	return p.h.cfg.Primary(p.h.replica.View()), p.h.replica.Voting()
}

// Depose makes a replica that votes leave its view. It must not be Retired.
func (p Plane) Depose() { p.h.step(pbft.Depose{}) }

// SetMinViewTimeout sets a lower bound on the policy's view timeout, from the next round on.
func (p Plane) SetMinViewTimeout(timeout message.Ticks) { p.h.minViewTimeout = timeout }

// SetRoundTrip is [pbft.Replica.SetRoundTrip], from the next round on.
func (p Plane) SetRoundTrip(took message.Ticks) { p.h.roundTrip = took }
