package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// watermarks keeps a group going while its replicas have different stable checkpoints [I9].
//
// A faulty replica can give its checkpoint to only some of the others. With a log of 8 slots, the
// primary may then be stable at slot 80 and propose slot 81, while a backup is still stable at 72. If that
// backup dropped the proposal, it would see requests wait and blame the primary. It would do the same if
// the primary were the one that is behind, and had no room to propose. Two rules prevent that:
//
//  1. Before the log can fill up, each backup sends its stable certificate to the primary, and the
//     primary sends its own to all.
//  2. Votes can overtake the certificate, so those just above the high watermark are kept until it rises.
type watermarks struct {
	shared message.Seq          // the stable checkpoint whose certificate was last sent
	early  [][]*message.Message // by author, in order of arrival; at most maxEarlyVotes each
}

// maxEarlyVotes allows for a signed vote and a commit in each slot of a window.
func (r *Replica) maxEarlyVotes() int { return 2 * int(r.p.Window) }

// shareCertificate applies rule 1.
func (r *Replica) shareCertificate() {
	w := &r.watermarks
	if !r.pacer.enabled || r.log.low <= w.shared || r.log.top+r.p.Window <= w.shared+r.p.Log {
		return
	}
	w.shared = r.log.low
	for id := range r.cfg.Members {
		if id == r.self || !r.isPrimary() && id != r.cfg.Primary(r.view) {
			continue
		}
		for _, f := range r.checkpoints.stable.Frames() {
			if author := int(f.Author); author != id && author != r.self { // this replica's own is sent once it is durable
				r.eager(id, f)
			}
		}
	}
}

// isEarly reports whether rule 2 keeps a vote. Only its author's link can use up that author's room.
func (r *Replica) isEarly(from int, m *message.Message, v *message.Vote) bool {
	return r.pacer.enabled && from == m.Author() && v.View == r.view && v.Seq > r.log.high() && v.Seq <= r.log.high()+r.p.Window &&
		len(r.watermarks.early[from]) < r.maxEarlyVotes()
}

// takeEarlyVotes handles the votes that the high watermark has reached.
func (r *Replica) takeEarlyVotes() {
	var due []*message.Message
	for author, votes := range r.watermarks.early {
		r.watermarks.early[author] = slices.DeleteFunc(votes, func(m *message.Message) bool {
			reached := message.VoteOf(m).Seq <= r.log.high()
			if reached {
				due = append(due, m)
			}
			return reached
		})
	}
	for _, m := range due {
		r.onVote(m, message.VoteOf(m))
	}
}

// keepEarlyBatches retains the batches of early proposals through a sweep.
func (r *Replica) keepEarlyBatches(keep content.Keep) {
	for _, m := range r.watermarks.early[r.cfg.Primary(r.view)] {
		keep(message.VoteOf(m).Digest, false)
	}
}
