package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	roundTripSamples = 4 // for each new link; the fastest counts
	maxRoundTrip     = second / 2
	// A backup next to the client holds a request for two round trips. The other two are
	// the margin for disks and jitter.
	timeoutRoundTrips = 4
)

// roundTrips holds the round-trip times to members in other zones. They are measured only
// when a link is made, so an idle group stays silent.
type roundTrips map[auth.PublicKey]*roundTrip

type roundTrip struct {
	fastest message.Ticks // 0 before the first sample
	samples int           // since the link was made
	nonce   uint64        // of the probe under way: its time plus one; 0: none
}

func (all roundTrips) restart(key auth.PublicKey) bool {
	x := all[key]
	if x != nil {
		x.samples, x.nonce = 0, 0
	}
	return x != nil
}

// answered reports whether a Hello answers the probe under way.
func (all roundTrips) answered(key auth.PublicKey, nonce uint64, now message.Ticks) bool {
	x := all[key]
	if x == nil || nonce == 0 || nonce != x.nonce {
		return false
	}
	if took := now + 1 - message.Ticks(nonce); x.samples == 0 || took < x.fastest {
		x.fastest = took
	}
	x.samples, x.nonce = x.samples+1, 0
	return true
}

// groupRoundTrip ignores the f slowest members, so that faulty ones cannot raise it above a correct one's.
func groupRoundTrip(times []message.Ticks, weak int) message.Ticks {
	slices.Sort(times)
	return min(times[len(times)-weak], maxRoundTrip)
}

// fitViewTimeout keeps a group's view timeout above what distance and load alone take, and tells its replica the distance.
func (n *Node) fitViewTimeout(r *Replica) {
	members := r.Members.Nodes
	own, times := members[r.source(n.key).Replica].Zone, make([]message.Ticks, len(members))
	for seat, member := range members {
		if member.Zone == own {
			continue
		}
		x := n.roundTrips[member.Key]
		if x == nil {
			x = &roundTrip{}
			n.roundTrips[member.Key] = x
		}
		if times[seat] = x.fastest; x.nonce == 0 && x.samples < roundTripSamples {
			x.nonce = uint64(n.clock.now) + 1
			n.out.send(member, control.Packet{Nonce: x.nonce, Body: &control.Hello{Version: n.dir.Version, Probe: true}})
		}
	}
	roundTrip := groupRoundTrip(times, r.Config.Size().Weak())
	r.Host.Plane().SetRoundTrip(roundTrip)
	r.Host.Plane().SetMinViewTimeout(max(timeoutRoundTrips*roundTrip, n.load.bound(&n.clock)))
}
