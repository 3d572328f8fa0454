package pbft

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// checkpoints collects the signed checkpoints of all replicas and holds the newest
// stable certificate [PBFT99 §4.3]. Each author has its own bounded list, so a faulty
// one can displace only its own votes.
type checkpoints struct {
	stable    *message.Stable      // nil: the genesis state
	votes     [][]*message.Message // by author, newest first, at most perAuthor
	perAuthor int                  // L/K + 2
	rooted    message.Seq          // highest slot whose state root is known here
	requested message.Seq          // highest slot whose state root is known or was asked for
}

func newCheckpoints(c *message.Config) checkpoints {
	return checkpoints{stable: message.Base(c), votes: make([][]*message.Message, c.Size()), perAuthor: int(c.Params.Log/c.Params.Interval) + 2}
}

func (c *checkpoints) stableSeq() message.Seq { return message.SeqOf(c.stable) }

// add files a checkpoint. If its author has one for that slot, add returns that instead.
func (c *checkpoints) add(author int, m *message.Message) (earlier *message.Message) {
	at, found := c.search(author, message.CheckpointOf(m).Seq)
	if found != nil {
		return found
	}
	list := slices.Insert(c.votes[author], at, m)
	c.votes[author] = list[:min(len(list), c.perAuthor)]
	return nil
}

// correct files a checkpoint that add has not kept, if weak replicas agree with it, and reports
// whether it did. It replaces its author's other checkpoint for that slot, or the lowest of a list
// that is full of higher ones. Certificates travel as single votes, so a faulty author
// could otherwise keep this replica from ever assembling one that the others hold [I9].
func (c *checkpoints) correct(m *message.Message, weak int) bool {
	k := message.CheckpointOf(m)
	at, earlier := c.search(m.Author(), k.Seq)
	if earlier != nil && *message.CheckpointOf(earlier) == *k || c.covers(k.Seq) || len(c.matching(k)) < weak {
		return false
	}
	c.votes[m.Author()][min(at, c.perAuthor-1)] = m
	return true
}

// search returns the place of a slot in an author's list, and its checkpoint or nil.
func (c *checkpoints) search(author int, seq message.Seq) (int, *message.Message) {
	at, ok := slices.BinarySearchFunc(c.votes[author], seq, func(m *message.Message, seq message.Seq) int { return cmp.Compare(seq, message.CheckpointOf(m).Seq) })
	if !ok {
		return at, nil
	}
	return at, c.votes[author][at]
}

// newest returns an author's highest checkpoint, or 0 and nil.
func (c *checkpoints) newest(author int) (message.Seq, *wire.Frame) {
	if len(c.votes[author]) == 0 {
		return 0, nil
	}
	m := c.votes[author][0]
	return message.CheckpointOf(m).Seq, m.Frame
}

// of returns the checkpoints of one slot, ascending by author.
func (c *checkpoints) of(seq message.Seq) (found []*message.Message) {
	for author := range c.votes {
		if _, m := c.search(author, seq); m != nil {
			found = append(found, m)
		}
	}
	return found
}

// matching returns the checkpoints that equal k, ascending by author.
func (c *checkpoints) matching(k *message.Checkpoint) (frames []*wire.Frame) {
	for _, other := range c.of(k.Seq) {
		if *message.CheckpointOf(other) == *k {
			frames = append(frames, other.Frame)
		}
	}
	return frames
}

// newestVouched returns the newest state that weak replicas signed, at least the stable one.
func (c *checkpoints) newestVouched(weak int) *message.Stable {
	best := c.stable
	for _, list := range c.votes {
		for _, m := range list {
			if k := message.CheckpointOf(m); k.Seq > best.Seq {
				if frames := c.matching(k); len(frames) >= weak {
					best = message.NewStable(*k, frames)
				}
			}
		}
	}
	return best
}

// covers reports whether a quorum of this epoch has certified seq or a later slot.
func (c *checkpoints) covers(seq message.Seq) bool {
	return seq < c.stableSeq() || seq == c.stableSeq() && !message.IsBare(c.stable)
}

// requestRoot reports whether the host has yet to be asked for the state root at seq.
func (c *checkpoints) requestRoot(seq message.Seq) bool {
	first := seq > c.requested
	c.requested = max(c.requested, seq)
	return first
}

// setRooted records that the state root at seq is known.
func (c *checkpoints) setRooted(seq message.Seq) {
	c.requested, c.rooted = max(c.requested, seq), max(c.rooted, seq)
}

// onRooted signs a checkpoint of a slot executed here, once.
func (r *Replica) onRooted(k message.Checkpoint) {
	r.checkpoints.setRooted(k.Seq)
	if k.Seq > r.exec.ordered {
		panic("pbft: root of a slot that was not executed")
	}
	if k.Seq == r.checkpoints.stableSeq() && k != r.checkpoints.stable.Checkpoint {
		r.dissent(k)
		r.halt(message.ReasonDiverged, r.self, k.Seq)
		return
	}
	if r.checkpoints.covers(k.Seq) {
		return
	}
	if k.Seq <= r.divergence.disowned {
		r.divergence.replay(k) // a second signature could contradict the first [I6]
		r.tally(k.Seq)
		return
	}
	if _, own := r.checkpoints.search(r.self, k.Seq); own != nil {
		if *message.CheckpointOf(own) != k {
			r.halt(message.ReasonDiverged, r.self, k.Seq) // execution is not deterministic
		}
		return
	}
	r.signCheckpoint(k)
	r.tally(k.Seq)
}

func (r *Replica) signCheckpoint(k message.Checkpoint) {
	m := message.New(r.signed(message.KindCheckpoint, message.Encode(k)), &k)
	r.wal.logCheckpoint(r.eff, m)
	r.eff.Sync = true
	r.send(message.ToAll, m.Frame)
	r.checkpoints.add(r.self, m)
}

func (r *Replica) onCheckpoint(m *message.Message, k *message.Checkpoint) {
	if k.Seq < r.log.low {
		r.ignore(m, message.ReasonWindow)
		return
	}
	earlier := r.checkpoints.add(m.Author(), m)
	if earlier != nil && *message.CheckpointOf(earlier) != *k {
		r.accuse(message.Equivocation(m.Author(), earlier.Frame, m.Frame))
	}
	if !r.checkpoints.correct(m, r.n.Weak()) && earlier != nil {
		r.ignore(m, message.ReasonDuplicate)
		return
	}
	r.catchUp.reached(m.Author(), k.Seq)
	r.trimArchive() // the last vote may come after the checkpoint is stable
	r.tally(k.Seq)
	r.transfer()
}

// tally looks for q equal checkpoints of one slot, and for proof that states differ.
func (r *Replica) tally(seq message.Seq) {
	if r.checkpoints.covers(seq) {
		r.compare()
		return
	}
	votes := r.checkpoints.of(seq)
	if r.divergence.examine(r.n, votes, r.stateAt(seq)) {
		r.wal.logDivergence(r.eff, r.divergence.verdict)
		r.eff.Sync = true
	}
	for _, m := range votes {
		k := message.CheckpointOf(m)
		frames := r.checkpoints.matching(k)
		if len(frames) < r.n.Quorum() {
			continue
		}
		if r.adopt(message.NewStable(*k, frames[:r.n.Quorum()])); !r.halted {
			r.compare()
		}
		return
	}
}

// stateAt returns this replica's state after a slot, or nil if it has not computed that.
func (r *Replica) stateAt(seq message.Seq) *message.Checkpoint {
	_, signed := r.checkpoints.search(r.self, seq)
	return r.divergence.stateAt(seq, signed)
}

// compare accuses whoever signed another state than the stable one.
func (r *Replica) compare() {
	stable, dissenters := r.checkpoints.stable, 0
	for _, m := range r.checkpoints.of(stable.Seq) {
		if m.Author() == r.self {
			continue // an earlier program may have signed it; see divergence
		}
		if *message.CheckpointOf(m) != stable.Checkpoint {
			r.accuse(&message.Evidence{Charge: message.ChargeDiverged, Culprit: m.Author(), Frames: append([]*wire.Frame{m.Frame}, stable.Frames()...)})
			dissenters++
		}
	}
	if dissenters >= r.n.Weak() {
		r.divergence.disputed = stable.Seq
	}
}

// Unanimous reports whether every replica says, by a checkpoint or a status, that
// it has executed the newest stable slot.
func (r *Replica) Unanimous() bool {
	for id := range r.cfg.Members {
		if signed, _ := r.checkpoints.newest(id); id != r.self && max(signed, r.catchUp.peers[id].executed) < r.checkpoints.stableSeq() {
			return false
		}
	}
	return true
}

// SkipCheckpoint says that the host has left out a periodic checkpoint although slots execute. The view
// timeout shrinks and clients' penalties end as if that checkpoint had become stable.
func (r *Replica) SkipCheckpoint() {
	if r.viewHasLasted() {
		r.monitor.shrink(r.now)
	}
	clear(r.pool.late)
	clear(r.pool.busy)
}

// adopt makes a stable certificate one's own: the low watermark rises. If the
// certificate contradicts this replica's state, the replica halts instead.
func (r *Replica) adopt(s *message.Stable) {
	if !message.IsNewer(s, r.checkpoints.stable) {
		return
	}
	if own := r.stateAt(s.Seq); own != nil && *own != s.Checkpoint {
		r.halt(message.ReasonDiverged, r.self, s.Seq)
		return
	}
	r.checkpoints.stable = s
	r.divergence.settle(s.Seq)
	r.log.raise(s.Seq)
	r.wal.logStable(r.eff, s)
	r.eff.Stable = s
	r.event(Event{Kind: EventStable, Peer: -1, Seq: s.Seq, Digest: s.Root})
	if r.viewHasLasted() {
		r.monitor.shrink(r.now)
	}
	r.catchUp.resetBackoff()
	r.sweep()
	r.transfer()
	r.recheck = true // more may be executed now
}
