package conn

import "slices"

// earlyBytes bounds the frames that wait for one link.
const earlyBytes = 64 << 10

// earlyFrames holds the frames for links that are still on their first attempt. A client starts once a quorum is
// connected, and the member that connects next may be the primary. It would otherwise wait for a retransmission.
type earlyFrames []earlyLink // at most one for each peer

type earlyLink struct {
	peer   *Peer
	frames [][]byte // in the order of sending
	bytes  int
}

// add keeps a frame if there is room. The session repeats any other.
func (e *earlyFrames) add(p *Peer, frame []byte) {
	at := slices.IndexFunc(*e, func(x earlyLink) bool { return x.peer == p })
	if at < 0 {
		at, *e = len(*e), append(*e, earlyLink{peer: p})
	}
	if x := &(*e)[at]; x.bytes+len(frame) <= earlyBytes {
		x.frames, x.bytes = append(x.frames, frame), x.bytes+len(frame)
	}
}

// sendEarly sends the frames of links that have been made, and drops those of links that have failed.
func (r *Router) sendEarly() {
	r.early = slices.DeleteFunc(r.early, func(x earlyLink) bool {
		if x.peer.onFirstAttempt() {
			return !slices.Contains(r.pool.peers, x.peer)
		}
		for _, frame := range x.frames {
			r.sends.Offer(x.peer.Link, frame)
		}
		return true
	})
}
