package pbft

import "github.com/tagma-db/tagma/internal/pbft/message"

// durability writes the replica's log records and tracks which of them the host has
// synced. It decides what may be said before a sync:
//
//   - A commit counts, and is sent, only once its certificate is durable (D1).
//   - No vote is sent in a view before its NewView is durable (D2).
//   - Other votes are sent at once, but at most W slots above D, the highest slot
//     that the synced log mentions. After a crash the replica abstains up to D + W in
//     that view, because it may have voted there and cannot know how (D3).
type durability struct {
	cfg      *message.Config
	appended uint64      // records emitted
	synced   uint64      // of which durable
	awaits   []await     // ascending by record; Replica.reach bounds them
	mark     message.Seq // D
	lasting  message.Seq // highest slot whose execution is durably logged
	votable  uint64      // the record that makes the present view durable

	abstainIn message.View // in this view,
	abstain   message.Seq  // up to this slot, only votes found in the log may be sent

	carryFrom   message.Seq // the first executed slot that the last Carry needed, if it failed; else 0
	carryMisses bool        // the one before it failed too
}

// await is what becomes true once a record is durable.
type await struct {
	record uint64
	seq    message.Seq   // D rises to it
	commit *message.Vote // own commit counts
	done   bool          // seq was executed
	stable bool          // seq is stable
}

// voteLimit is D + W, the highest slot that may get a vote before the next sync.
func (d *durability) voteLimit() message.Seq { return d.mark + d.cfg.Params.Window }

// holdVotes suspends voting until every record so far is durable.
func (d *durability) holdVotes() { d.votable = d.appended }

func (d *durability) viewDurable() bool { return d.synced >= d.votable }

// crashed starts the abstention that follows an unclean stop.
func (d *durability) crashed(view message.View) {
	d.abstainIn, d.abstain = view, max(d.abstain, d.voteLimit())
}

// mayHaveVoted reports whether a crash may have lost a vote for this slot.
func (d *durability) mayHaveVoted(view message.View, seq message.Seq) bool {
	return view == d.abstainIn && seq <= d.abstain
}

// requestSync asks for a sync, unless everything is durable.
func (d *durability) requestSync(out *Effects) { out.Sync = out.Sync || d.appended > d.synced }

// awaitCommit asks for the sync after which this replica's own commit counts.
func (d *durability) awaitCommit(out *Effects, v *message.Vote) {
	d.awaits = append(d.awaits, await{record: d.appended, seq: v.Seq, commit: v})
	out.Sync = true
}

// onSynced applies what the durable records imply, in log order. It calls commit,
// which may append records, for each own commit that now counts.
func (d *durability) onSynced(records uint64, commit func(message.Vote)) {
	d.synced = records
	i := 0
	for ; i < len(d.awaits) && d.awaits[i].record <= records; i++ {
		a := d.awaits[i]
		d.mark = max(d.mark, a.seq)
		if a.done {
			d.lasting = max(d.lasting, a.seq)
		}
		if a.commit != nil {
			commit(*a.commit)
		}
	}
	d.awaits = append(d.awaits[:0], d.awaits[i:]...)
}

// carryMark starts a truncated log. The records that would raise D at the next sync
// are about to be dropped, so the new log states the raised value itself.
func (d *durability) carryMark(out *Effects) {
	for i := range d.awaits {
		d.mark = max(d.mark, d.awaits[i].seq)
	}
	d.logMark(out)
}
