package pbft

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// onRooted signs a checkpoint of a slot executed here, once.
func (r *Replica) onRooted(k Checkpoint) {
	r.rootedAt, r.rooted = max(r.rootedAt, k.Seq), max(r.rooted, k.Seq)
	if k.Seq > r.ordered {
		panic("pbft: root of a slot that was not executed")
	}
	for _, m := range r.votes[r.self] {
		if own := message.CheckpointOf(m); own.Seq == k.Seq {
			if *own != k {
				r.halt(ReasonDiverged, r.self, k.Seq) // execution is not deterministic
			}
			return
		}
	}
	if k.Seq == message.SeqOf(r.stable) && k != r.stable.Checkpoint {
		r.halt(ReasonDiverged, r.self, k.Seq)
		return
	}
	if k.Seq < message.SeqOf(r.stable) || k.Seq == message.SeqOf(r.stable) && !message.IsBare(r.stable) {
		return
	}
	m := message.New(r.signed(KindCheckpoint, message.Encode(k)), &k)
	r.logCheckpoint(m)
	r.eff.Sync = true
	r.send(ToAll, m.Frame)
	r.keepVote(r.self, m)
	r.tally(k.Seq)
}

// keepVote files a checkpoint under its author, newest first, and reports
// whether it is new.
func (r *Replica) keepVote(author int, m *Message) bool {
	k := message.CheckpointOf(m)
	list := r.votes[author]
	at := 0
	for at < len(list) && message.CheckpointOf(list[at]).Seq > k.Seq {
		at++
	}
	if at < len(list) && message.CheckpointOf(list[at]).Seq == k.Seq {
		if *message.CheckpointOf(list[at]) != *k {
			r.accuse(message.Equivocation(author, list[at].Frame, m.Frame))
		}
		return false
	}
	list = append(list, nil)
	copy(list[at+1:], list[at:])
	list[at] = m
	if most := int(r.p.Log/r.p.Interval) + 2; len(list) > most {
		list = list[:most]
	}
	r.votes[author] = list
	return true
}

func (r *Replica) onCheckpoint(m *Message, k *Checkpoint) {
	if k.Seq < r.low {
		r.ignore(m, ReasonWindow)
		return
	}
	if !r.keepVote(m.Author(), m) {
		r.ignore(m, ReasonDuplicate)
		return
	}
	p := &r.peers[m.Author()]
	p.executed = max(p.executed, k.Seq)
	r.tally(k.Seq)
	r.transfer()
}

// tally looks for q equal checkpoints of one slot, and for f+1 that
// contradict one's own.
func (r *Replica) tally(seq Seq) {
	if seq == message.SeqOf(r.stable) && !message.IsBare(r.stable) {
		r.compare()
		return
	}
	var own *Checkpoint
	var found []*Message
	for author := range r.votes {
		for _, m := range r.votes[author] {
			if k := message.CheckpointOf(m); k.Seq == seq {
				found = append(found, m)
				if author == r.self {
					own = k
				}
			}
		}
	}
	for _, m := range found {
		k := message.CheckpointOf(m)
		var frames []*wire.Frame
		for _, other := range found {
			if *message.CheckpointOf(other) == *k {
				frames = append(frames, other.Frame)
			}
		}
		if own != nil && *own != *k && len(frames) >= r.n.Weak() {
			r.halt(ReasonDiverged, m.Author(), seq)
			return
		}
		if len(frames) >= r.n.Quorum() {
			r.adopt(message.NewStable(*k, frames[:r.n.Quorum()]))
			r.compare()
			return
		}
	}
}

// Unanimous reports whether every replica says, by a checkpoint or a status, that
// it has executed the newest stable slot.
func (r *Replica) Unanimous() bool {
	for id, list := range r.votes {
		if id != r.self && r.peers[id].executed < message.SeqOf(r.stable) && (len(list) == 0 || message.CheckpointOf(list[0]).Seq < message.SeqOf(r.stable)) {
			return false
		}
	}
	return true
}

// compare accuses whoever signed another state than the stable one.
func (r *Replica) compare() {
	for author, list := range r.votes {
		for _, m := range list {
			if k := message.CheckpointOf(m); k.Seq == r.stable.Seq && *k != r.stable.Checkpoint {
				r.accuse(&Evidence{Charge: ChargeDiverged, Culprit: author, Frames: append([]*wire.Frame{m.Frame}, r.stable.Frames()...)})
			}
		}
	}
}

// adopt makes a stable certificate one's own: the low watermark rises.
func (r *Replica) adopt(s *Stable) {
	if !message.IsNewer(s, r.stable) {
		return
	}
	r.stable, r.low = s, max(r.low, s.Seq)
	r.logStable(s)
	r.eff.Stable = s
	r.event(Event{Kind: EventStable, Peer: -1, Seq: s.Seq, Digest: s.Root})
	r.timeout = max(r.timeout/2, r.p.ViewTimeout, min(4*r.slowest, r.timeout))
	r.stalled = r.stalled && r.slowest >= r.p.ViewTimeout/2 // then other disks are no quicker
	r.slowest = 0
	r.statusGap, r.statusAt = r.p.StatusMin, 0
	if r.next <= r.low {
		r.next = r.low + 1
	}
	r.sweep()
	r.transfer()
	r.arrived = true // more may be executed now
}
