package admission

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// MinUnproven is how many connections that have proven no key a server may have even if its links leave no room: 16 MiB.
	MinUnproven = 256
	// maxUnproven applies however much memory there is. CrowdPause slows a flood only beyond the limit, so a higher
	// one would let it bring more than 2,700 hellos a second, which cost a quarter of a core.
	maxUnproven = 8192

	// CrowdPause is what a server waits for each connection that it accepts while so many have
	// proven nothing that each costs another its place. The others wait in the system's
	// queue, where they cost nothing: 2500 of them for no longer than a dialer does.
	CrowdPause = 2 * time.Millisecond
	// FloodBatch is how many connections a flooded server accepts between two pauses. Waking up
	// for each would cost more than the connection, and late timers would slow down the queue.
	FloodBatch = 32
)

// applicants are the connections of a server that have not proven a key.
type applicants[S any] struct {
	list      []*Conn[S] // oldest first
	byNetwork Table[netip.Prefix]
	closed    int // for a lack of room, since the last pause
}

func (as *applicants[S]) add(c *Conn[S]) {
	as.byNetwork.Add(c.from, 1)
	c.neighbours = as.byNetwork.byOwner[c.from]
	as.list = append(as.list, c)
}

// has reports whether a connection is among them.
func (as *applicants[S]) has(c *Conn[S]) bool { return c.neighbours != nil }

// remove forgets a connection, if it is there.
func (as *applicants[S]) remove(c *Conn[S]) {
	if !as.has(c) {
		return
	}
	at := slices.Index(as.list, c)
	as.list = slices.Delete(as.list, at, at+1)
	as.byNetwork.Add(c.from, -1)
	c.neighbours = nil
}

// crowding returns the applicant that loses its place, among those of the networks that have the most.
// That is the oldest silent one, or else the newest that waits, so that work which has begun is
// finished. The newest spare applicants had no time to say anything, so they go only if those networks have no older ones.
func (as *applicants[S]) crowding(spare int) (worst *Conn[S]) {
	most := as.byNetwork.Of(as.byNetwork.Heaviest())
	for i, a := range as.list {
		switch {
		case a.neighbours.amount < most:
		case worst == nil:
			worst = a
		case a.phase == Silent && i >= len(as.list)-spare:
		case a.phase < worst.phase, a.phase == Waiting && worst.phase == Waiting:
			worst = a
		}
	}
	return worst
}

// batch scales FloodBatch to the applicants that there are descriptors for.
func (as *applicants[S]) batch() int {
	return max(1, min(len(as.list), MinUnproven)*FloodBatch/MinUnproven)
}

// pause counts a closed connection, and returns how long to wait if that completes a batch.
func (as *applicants[S]) pause(batch int) (pause time.Duration) {
	as.closed++
	if as.closed >= batch {
		pause, as.closed = time.Duration(as.closed)*CrowdPause, 0
	}
	return pause
}
