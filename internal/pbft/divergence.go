package pbft

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file handles correct replicas whose states differ, because their machine is not deterministic or
// they run different programs.
//
// Ordering does not depend on the state, so such a group would go on answering until its log is full, although no
// checkpoint becomes stable. Instead:
//
//  1. A replica compares the checkpoints of each slot. If more than n-q of them differ from the most common one, no
//     quorum can sign that slot. Two roots with f+1 signatures each count as the same, because clients may have
//     results of both. If f+1 agree against its own, it is outvoted. The correct replicas of a sound group
//     sign the same, and f others are too few for either verdict.
//  2. It logs the verdict, and from then on admits no request, lets no timer fall due, and answers no read. It
//     still votes and signs checkpoints, so the others reach their verdict too. The host alone judges the
//     requests of ClusterKeyspace, because it needs some to protect its clients; see Replica.Withhold.
//  3. The rows on disk are those of the last stable checkpoint, so a restart executes the later slots again, perhaps
//     with another program. The roots may now differ from those that the replica has signed. It never signs those
//     slots again, which would be an equivocation. The group orders an empty slot instead, and signs that.
//  4. A stable checkpoint at or above the verdict's slot ends the verdict.
//
// For example, replicas 0 and 1 sign root A for slot 12, and 2 and 3, which run a new program, sign B. All four stop
// serving. The operator restarts 2 and 3 with the old program, and they now compute A. The primary proposes an
// empty slot 13, all sign the same root for it, and the group serves again. The last writes now have the results of the old program.

// Divergence is what signed checkpoints prove about correct replicas whose states differ.
// The zero value says that they prove nothing.
type Divergence struct {
	Seq      message.Seq // the newest slot that shows it
	NoQuorum bool        // no quorum can sign that slot, or two roots have f+1 signatures each; otherwise f+1 replicas agree against this one
	Root     wire.Digest // of this replica's state after that slot; zero if it has not computed that
}

// maxProbes bounds the empty slots that the restarts of one peer cause, because each takes a place in the log.
const maxProbes = 16

// divergence holds a replica's verdict. It is also the Judge that the replica consults, so
// that no rule of ordering needs to know the verdict.
type divergence struct {
	host     Judge
	verdict  Divergence
	disowned message.Seq          // this replica signs no checkpoint up to this slot, because an earlier program may have, or for Withhold
	restored bool                 // the verdict is from before this start
	disputed message.Seq          // see Disputed
	replayed []message.Checkpoint // states that were computed again and not signed, at most one for each unstable slot
	probeAt  int64                // wall time since which an empty slot is wanted; 0: none is
	starts   []starts             // by replica
}

// starts counts the restarts of a replica.
type starts struct {
	counter uint64 // see Options.Counter
	probes  int
}

func (d *divergence) proven() bool { return d.verdict.Seq != 0 }

// Judge implements Judge.
func (d *divergence) Judge(q *message.Request, now int64) Admission {
	a := d.host.Judge(q, now)
	if a == Admissible && d.proven() && !bytes.Equal(q.Keyspace, ClusterKeyspace) {
		return NotNow
	}
	return a
}

// Due implements Judge.
func (d *divergence) Due() int64 {
	if d.proven() {
		return d.probeAt
	}
	return d.host.Due()
}

// Full implements Judge.
func (d *divergence) Full() bool { return d.host.Full() }

// restore takes the verdict with which the log ends, and the newest slot that the replica has signed.
func (d *divergence) restore(verdict Divergence, signed message.Seq) {
	if d.verdict = verdict; d.proven() {
		d.disowned, d.restored = signed, true
	}
}

// replay notes a state that must not be signed.
func (d *divergence) replay(k message.Checkpoint) {
	if d.stateAt(k.Seq, nil) == nil {
		d.replayed = append(d.replayed, k)
	}
}

// stateAt returns this replica's state after a slot, or nil if it has not computed that. signed is its checkpoint of that slot, or nil.
func (d *divergence) stateAt(seq message.Seq, signed *message.Message) *message.Checkpoint {
	if at := slices.IndexFunc(d.replayed, func(k message.Checkpoint) bool { return k.Seq == seq }); at >= 0 {
		return &d.replayed[at]
	}
	if signed == nil || seq <= d.disowned {
		return nil
	}
	return message.CheckpointOf(signed)
}

// examine compares the checkpoints of one slot, at most one of each replica, with each other and
// with own, which may be nil. It reports whether the verdict has changed.
func (d *divergence) examine(n quorum.Size, votes []*message.Message, own *message.Checkpoint) bool {
	var found Divergence
	counts, most, vouched, outvoted := map[message.Checkpoint]int{}, 0, 0, false
	for _, m := range votes {
		k := *message.CheckpointOf(m)
		counts[k]++
		if counts[k] == n.Weak() {
			vouched++
		}
		found.Seq, most = k.Seq, max(most, counts[k])
		outvoted = outvoted || own != nil && k != *own && counts[k] >= n.Weak()
	}
	found.NoQuorum = len(votes)-most > n.Outages() || vouched > 1
	if own != nil {
		found.Root = own.Root
	}
	stronger := found.NoQuorum && !d.verdict.NoQuorum
	newer := found.NoQuorum == d.verdict.NoQuorum && found.Seq >= d.verdict.Seq && found != d.verdict
	if !found.NoQuorum && !outvoted || !stronger && !newer {
		return false
	}
	d.verdict = found
	return true
}

// started notes that a replica has started, and so may have another state than it has signed.
func (d *divergence) started(replica int, counter uint64, wall int64) {
	if s := &d.starts[replica]; d.verdict.NoQuorum && counter != 0 && counter != s.counter && s.probes < maxProbes {
		s.counter, s.probes, d.probeAt = counter, s.probes+1, wall
	}
}

// settle forgets what a stable checkpoint has overtaken.
func (d *divergence) settle(stable message.Seq) {
	d.replayed = slices.DeleteFunc(d.replayed, func(k message.Checkpoint) bool { return k.Seq <= stable })
	if stable >= d.verdict.Seq {
		d.verdict, d.probeAt, d.restored = Divergence{}, 0, false
		clear(d.starts)
	}
}

// Divergence returns the replica's verdict. While that is not zero, its host must answer no client.
func (r *Replica) Divergence() Divergence { return r.divergence.verdict }

// Withhold keeps a replica from signing the checkpoints up to a slot, if it has restarted in a group without a quorum.
// Such a signature could make a state stable that lacks results which clients have. The host calls it before
// Rooted, for as long as it has not dealt with that.
func (r *Replica) Withhold(seq message.Seq) {
	if d := &r.divergence; d.restored && d.verdict.NoQuorum {
		d.disowned = max(d.disowned, seq)
	}
}

// dissent signs a state although the stable certificate contradicts it. Where f+1 replicas can be outside a
// quorum, they may have acknowledged results, and only their signatures tell the others; see Disputed.
func (r *Replica) dissent(k message.Checkpoint) {
	_, signed := r.checkpoints.search(r.self, k.Seq)
	if r.n.Outages() >= r.n.Weak() && signed == nil && k.Seq > r.divergence.disowned {
		r.signCheckpoint(k)
	}
}

// Disputed returns the newest stable slot since the start for which f+1 other replicas have signed another state, or 0.
// The group goes on, but those were enough to acknowledge results that its state lacks.
func (r *Replica) Disputed() message.Seq { return r.divergence.disputed }

// Divergence returns the verdict with which the log ends.
func (s *Restore) Divergence() Divergence { return s.divergence }
