package twophase

// Witness counts a member's statement that f+1 members of the sender's group have sent a notice.
// With f+1 statements, a correct member has seen that, and the notice takes effect [I13].
func (l *Ledger) Witness(n Notice, by Seat) {
	r := l.record(n.ID)
	if r == nil {
		return
	}
	peer, wanted := r.wants(n)
	if !wanted {
		return
	}
	seats := r.witnesses(peer, n, by)
	if seats.Add(by.Index); seats.Len() >= by.Size.Weak() {
		l.deliver(r, peer, n)
	} else {
		r.dropOtherSeconds(peer, n, by)
		l.write(r)
	}
}

// Deliver applies a notice of a keyspace that the same group serves, which needs no witnesses, or
// one that Fences and whose witnesses the group has counted. It reports whether that has had an effect.
func (l *Ledger) Deliver(n Notice) bool {
	if l.Fences(n) {
		l.fence(n)
		return true
	}
	r := l.record(n.ID)
	if r == nil {
		return false
	}
	peer, wanted := r.wants(n)
	if wanted {
		l.deliver(r, peer, n)
	}
	return wanted
}

func (l *Ledger) deliver(r *record, peer int, n Notice) {
	switch kind := n.Kind; {
	case kind == Stalled:
		l.excuse(r)
	case r.stage == voting:
		r.second = n.Second
		l.resolve(r, kind.outcome())
	case r.stage == announcing:
		l.finish(r, peer)
	case kind.Plain() == Finished: // it has missed the deadline, or was fenced
		l.abort(r)
	default:
		if !r.heard.has(peer) {
			r.second = laterSecond(r.second, n.Second)
		}
		l.count(r, peer, kind.Plain() == VoteThen)
		if kind.Urgent() {
			l.urge(r)
		}
	}
}

// count takes a vote at the coordinator. No timeout competes with it, so a client that has seen
// every part accepted, and does not cancel, knows that the transaction commits.
func (l *Ledger) count(r *record, peer int, holds bool) {
	r.holds = r.holds && holds
	if r.hear(peer) {
		l.commit(r)
	}
	l.write(r)
}

// commit decides at the coordinator. The record stays open until every participant has finished,
// because its absence would mean an abort [I20].
func (l *Ledger) commit(r *record) {
	l.release(r, committed(r.holds))
	r.stage, r.since, r.heard = announcing, l.Present, peerSet{}
	l.Counts.Commits++
	l.announce(r, r.peers)
}

// abort decides at the coordinator.
func (l *Ledger) abort(r *record) {
	l.release(r, Aborted)
	l.close(r, Aborted)
	l.Counts.Aborts++
	l.tell(r.id, r.peers, Abort)
}

// resolve applies the decision at a participant.
func (l *Ledger) resolve(r *record, o Outcome) {
	l.release(r, o)
	l.close(r, o)
	if o != Aborted {
		l.tell(r.id, r.peers, Finished)
	}
}

// finish notes at the coordinator that a participant has applied the commit.
func (l *Ledger) finish(r *record, peer int) {
	if r.hear(peer) {
		l.close(r, committed(r.holds))
	} else {
		l.write(r)
	}
}

// release applies the branch that an outcome names, and ends the part's locks.
func (l *Ledger) release(r *record, o Outcome) {
	p, size := l.takePart(r.id)
	l.unpin(p.Leases, r.id)
	writes := p.Else
	if o == CommittedThen {
		writes = p.Then
	}
	affectsKeyspace := len(writes) > 0 || r.second > l.Time/1000 // a part that has only read still raises its time
	if o != Aborted && affectsKeyspace && p.generation == l.generation {
		l.Clients.Bill(p.client, l.Clients.Measure(func() { l.Apply(writes, r.second) })-len(writes)) // its request has paid for those bytes
	}
	if l.Released != nil {
		l.Released(r.id, p.client, o)
	}
	l.unlock(p.Keys, r.id)
	if r.overdue {
		l.countOverdue(r, -1)
	} else if o == Aborted && r.urged != 0 {
		l.penalizePart(r.owner, p.Keys)
	}
	l.account(p.client, size, -1)
	l.settleLinks(r, p, o)
	r.waitState = waitState{}
}
