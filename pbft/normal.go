package pbft

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/wire"
)

// onRequest takes in a request from its client, or relayed by a replica, or
// fetched as the body of a batch.
func (r *Replica) onRequest(from int, q *Request) {
	wanted := r.store.addRequest(q)
	r.arrived = r.arrived || wanted
	k := keyOf(q)
	if e := r.pending.byKey[k]; e != nil {
		if from >= 0 {
			e.by.Add(from)
		}
		return
	}
	if from >= 0 && wanted {
		return // a body: pending through its pre-prepare
	}
	switch r.judge.Judge(q, max(r.agreed, r.wall)) {
	case Executed:
		return // the host has answered it
	case NotNow:
		r.eff.Refused = append(r.eff.Refused, Refusal{q, Refused})
		return
	}
	e := r.pending.add(q, r.now, from)
	if e == nil {
		r.refused(q.Client)
		r.eff.Refused = append(r.eff.Refused, Refusal{q, Busy})
		return
	}
	e.fit, e.proposed, e.at = r.ordered+1, wanted, ^Seq(0)
	if from >= 0 {
		e.by.Add(from)
	}
	r.store.keepRequest(q)
}

// propose orders what is pending: one batch with all that arrived while the
// window had no room. A lone request never waits.
func (r *Replica) propose() {
	if !r.isPrimary() || !r.canVote() || r.over {
		return
	}
	for r.next <= r.ordered+r.p.Window && r.next <= r.low+r.p.Log {
		if r.next > r.mark+r.p.Window {
			r.eff.Sync = r.eff.Sync || r.appended > r.synced
			return
		}
		if r.next > r.ordered+1 && r.next > r.mark+r.p.Window/2 {
			return // a slow sync: what is left of the window is for fuller batches
		}
		if r.abstains(r.next) {
			return // the abdication is on its way
		}
		now := max(r.wall, r.agreed)
		var stale []*entry
		var unfit map[*entry]bool // judged in vain
		picked := r.pending.pick(r.p.BatchCount, r.p.BatchSize, func(e *entry) bool {
			if e.fit == r.ordered+1 || unfit[e] {
				return !unfit[e]
			}
			a := r.judge.Judge(e.request, now)
			if a == Admissible {
				return true
			}
			if a == Executed {
				stale = append(stale, e)
			}
			if unfit == nil {
				unfit = map[*entry]bool{}
			}
			unfit[e] = true
			return false
		})
		for _, e := range stale {
			r.discard(e)
		}
		if len(picked) == 0 && (r.next > r.ordered+1 || !r.isDue()) {
			return
		}
		b := &Batch{Time: r.wall} // agreed time stands still where clocks were set back
		for _, e := range picked {
			b.Requests = append(b.Requests, e.request.Frame().Digest())
		}
		r.proposeBatch(b)
	}
}

func (r *Replica) proposeBatch(b *Batch) {
	f := wire.Encode(message.Header(r.cfg, KindBatch, wire.NoAuthor), message.Encode(b))
	r.store.addBatch(f, b)
	r.offClock = 0 // whose clock it was is for the others to say
	v := Vote{View: r.view, Seq: r.next, Digest: f.Digest()}
	m := message.New(r.signed(KindPrePrepare, message.Encode(v)), &v)
	r.next++
	s := r.slot(v.Seq)
	s.proposal, s.arrived, s.ripe = m, r.now, r.now
	s.voted, s.own, r.top = true, m, max(r.top, v.Seq)
	r.eager(ToAll, f)
	r.eager(ToAll, m.Frame)
	content := r.store.batch(v.Digest)
	for _, q := range content.requests {
		if r.late[q.Client] { // else every slot waits until its bodies are fetched
			r.eager(ToAll, q.Frame())
		}
	}
	r.logBatch(content)
	r.logVote(m, v.Seq)
	r.advance(s)
}

// onPrePrepare accepts at most one digest per (view, seq) [PBFT99 §4.2].
func (r *Replica) onPrePrepare(m *Message, v *Vote) {
	switch {
	case v.View < r.view:
		r.ignore(m, ReasonOldView)
		return
	case v.View > r.view || !r.active:
		s := r.slot(v.Seq)
		if s.future == nil || message.VoteOf(s.future).View < v.View {
			s.future = m
		}
		return
	case v.Digest.IsZero():
		r.ignore(m, ReasonNull)
		return
	}
	s := r.slot(v.Seq)
	if s.proposal != nil {
		if have := message.VoteOf(s.proposal); *have == *v {
			r.ignore(m, ReasonDuplicate)
		} else {
			r.accuse(message.Equivocation(m.Author(), s.proposal.Frame, m.Frame))
			r.leave(r.view+1, ReasonEquivocation)
		}
		return
	}
	s.proposal, s.arrived, s.ripe, r.top = m, r.now, r.now, max(r.top, v.Seq)
	r.store.named(v.Digest)
	for _, p := range s.prepares {
		if p != nil {
			r.crossCheck(s, p)
		}
	}
	r.advance(s)
}

func (r *Replica) onPrepare(m *Message, v *Vote) {
	s := r.slot(v.Seq)
	if have := s.prepareBy(m.Author()); have != nil {
		old := message.VoteOf(have)
		switch {
		case old.View == v.View && old.Digest != v.Digest:
			r.accuse(message.Equivocation(m.Author(), have.Frame, m.Frame))
			return
		case old.View >= v.View:
			r.ignore(m, ReasonDuplicate)
			return
		}
	}
	if v.View < r.view {
		r.ignore(m, ReasonOldView)
		return
	}
	s.prepares[m.Author()] = m
	r.crossCheck(s, m)
	r.advance(s)
}

// prepareBy is the author's prepare, or one that its own link brought.
func (s *slot) prepareBy(author int) *Message {
	if m := s.prepares[author]; m != nil {
		return m
	}
	return s.spares[author]
}

// crossCheck exposes a prepare that contradicts the accepted pre-prepare: its
// author lies, or the primary does.
func (r *Replica) crossCheck(s *slot, m *Message) {
	v := message.VoteOf(m)
	if r.active && v.View == r.view && s.proposal != nil && message.VoteOf(s.proposal).Digest != v.Digest {
		r.expose(m, s.proposal)
	}
}

// expose sends all others two votes that do not go together, so that who
// holds a different vote by one of their authors has evidence. Once per
// author and view: it is bounded.
func (r *Replica) expose(m, proposal *Message) {
	p := &r.peers[m.Author()]
	if p.exposed > r.view || r.synced < r.votable { // an own NewView must not leak before it is durable (D2)
		return
	}
	p.exposed = r.view + 1
	r.eager(ToAll, proposal.Frame)
	r.eager(ToAll, m.Frame)
}

func (r *Replica) onCommit(m *Message, v *Vote) {
	s := r.slot(v.Seq)
	have := &s.commits[m.Author()]
	if have.ok && have.vote.View >= v.View {
		r.ignore(m, ReasonDuplicate)
		return
	}
	*have = commit{*v, true}
	r.advance(s)
}

// advance takes a slot as far as what is known of it allows.
func (r *Replica) advance(s *slot) {
	r.tryVote(s)
	r.tryPrepare(s)
	r.tryCommit(s)
}

// tryVote sends this backup's prepare once it holds every body and the time
// is acceptable; nothing else decides (docs/protocol.md section 2).
func (r *Replica) tryVote(s *slot) {
	if s.proposal == nil || s.voted || r.isPrimary() || !r.canVote() {
		return
	}
	if s.seq > r.mark+r.p.Window {
		r.eff.Sync = r.eff.Sync || r.appended > r.synced // held back by D + W
		return
	}
	if !r.behind && s.seq > max(r.fixed, r.ordered+2*r.p.Window) && s.seq > r.witnessed()+2*r.p.Window {
		return // no correct primary is so far ahead: deliver and onStatus have it looked at again
	}
	v := *message.VoteOf(s.proposal)
	b := r.contentOf(v.Digest, s.proposal.Author(), r.now+1) // most bodies are on their way from the client
	if r.store.bad(v.Digest) {
		r.badBatch(s, r.oversized(v.Digest)...)
		return
	}
	if b == nil || r.abstains(s.seq) {
		return
	}
	if s.seq > r.fixed && (b.Time > r.wall+r.p.TimeBound || b.Time < r.wall-r.p.TimeBound) {
		if r.offClock != s.seq {
			r.offClock = s.seq
			r.event(Event{Kind: EventIgnored, Reason: ReasonTime, Peer: s.proposal.Author(), Seq: s.seq, Of: KindPrePrepare})
		}
		return // judged again as the clock moves
	}
	r.offClock = 0
	for _, q := range b.requests {
		if e := r.pending.byKey[keyOf(q)]; e != nil && s.seq > r.ordered { // else it was put off there
			e.propose(s.seq)
		}
	}
	m := message.New(r.signed(KindPrepare, message.Encode(v)), &v)
	s.voted, s.own, s.ripe = true, m, r.now
	s.prepares[r.self] = m
	r.logBatch(b)
	r.logVote(m, s.seq)
	r.eager(ToAll, m.Frame)
}

// tryPrepare forms the prepared certificate of the present view: the
// pre-prepare and q−1 prepares of distinct backups. Then, once it and the
// bodies are durable, the commit leaves (D1).
func (r *Replica) tryPrepare(s *slot) {
	if s.proposal == nil || s.certain || !r.active || r.stopped || r.joining || s.seq > r.mark+r.p.Window {
		return // the last: as for votes, the log waits for the disk
	}
	v := *message.VoteOf(s.proposal)
	need := r.n.Quorum() - 1
	var frames []*wire.Frame
	for _, p := range s.prepares {
		if p != nil && len(frames) < need && *message.VoteOf(p) == v {
			frames = append(frames, p.Frame)
		}
	}
	if len(frames) < need {
		return
	}
	b := r.content(v.Digest, s.proposal.Author())
	if b == nil {
		return
	}
	s.cert = message.NewPrepared(v, s.proposal.Frame, frames)
	s.certain = true
	r.prepared = max(r.prepared, v.Seq)
	r.logBatch(b)
	r.logPrepared(s.cert)
	r.event(Event{Kind: EventPrepared, Peer: -1, View: v.View, Seq: v.Seq, Digest: v.Digest})
	f := wire.Encode(message.Header(r.cfg, KindCommit, r.self), message.Encode(v))
	r.send(ToAll, f)
	r.awaits = append(r.awaits, await{record: r.appended, seq: s.seq, commit: &v})
	r.eff.Sync = true
}

// tryCommit looks for q commits of one (view, digest); they commit the slot
// even where it is not prepared.
func (r *Replica) tryCommit(s *slot) {
	if s.committed {
		return
	}
	for i := range s.commits {
		c := &s.commits[i]
		if !c.ok {
			continue
		}
		votes := 0
		for j := range s.commits {
			if s.commits[j].ok && s.commits[j].vote == c.vote {
				votes++
			}
		}
		if votes >= r.n.Quorum() {
			s.committed, s.digest = true, c.vote.Digest
			r.event(Event{Kind: EventCommitted, Peer: -1, View: c.vote.View, Seq: s.seq, Digest: s.digest})
			r.execute()
			return
		}
	}
}

// decided returns the digest that is known to be committed at seq.
func (r *Replica) decided(seq Seq) (d wire.Digest, source int, ok bool) {
	if s := r.peek(seq); s != nil && s.committed {
		return s.digest, r.cfg.Primary(r.view), true
	}
	return r.claimed(seq)
}

// execute hands committed batches to the host, in order and without gap.
func (r *Replica) execute() {
	for !r.behind && !r.over && r.undecided == 0 && r.ordered < r.reach() { // behind: the rows are being replaced
		seq := r.ordered + 1
		d, source, ok := r.decided(seq)
		if !ok {
			return
		}
		b := r.content(d, source)
		if b == nil {
			r.lookAhead(seq)
			return
		}
		if s := r.peek(seq); s == nil || !s.committed {
			r.event(Event{Kind: EventReplayed, Peer: source, Seq: seq, Digest: d})
		}
		r.logBatch(b)
		r.deliver(seq, d, b)
		r.logExecuted(seq, d)
		if seq%r.p.Window == 0 {
			r.eff.Sync = true // a catch-up alone starts no sync, and what waits is bounded
		}
	}
}

// reach is the highest slot that may be executed. What is executed waits for a
// sync, and at boundaries for a root: neither may be more than L slots behind,
// or a slow disk would let the queues of this replica grow for ever [I7]. One who
// catches up must also know a stable checkpoint that is not too old, which lets it
// forget: whoever is so far ahead has one, and sends it.
func (r *Replica) reach() Seq { return min(r.lasting+r.p.Log, r.rooted+r.p.Log, r.low+2*r.p.Log) }

// lookAhead fetches, once a tick, what the slots after one that waits for its
// content hold: a laggard that fetched one after the other would fall further
// behind a group under load.
func (r *Replica) lookAhead(seq Seq) {
	if r.looked == r.now {
		return
	}
	r.looked = r.now
	for end := seq + r.p.Window; seq < end; {
		seq++
		d, source, ok := r.decided(seq)
		if !ok {
			return
		}
		r.content(d, source)
	}
}

// deliver makes seq the last executed slot.
func (r *Replica) deliver(seq Seq, d wire.Digest, b *batch) {
	r.ordered, r.progress = seq, r.now
	if seq >= message.SeqOf(r.stable) {
		r.lacks = 0 // what is missing later is another matter
	}
	r.history = chain(r.history, d)
	if b.Time > r.agreed {
		r.agreed = b.Time
	}
	r.store.archive.add(done{seq: seq, digest: d, batch: b})
	r.store.archive.trim(r.low, r.kept, &r.p) // one who catches up would keep all that others did
	if r.next <= seq {
		r.next = seq + 1
	}
	o := newOrdered(&r.p, seq, d, r.history, b)
	if o.MayEnd {
		r.undecided = seq
	}
	r.eff.Execute = append(r.eff.Execute, o)
	s := r.peek(seq)
	if s != nil && s.proposal != nil && r.now-s.arrived > r.slowest {
		r.slowest = r.now - s.arrived
	}
	led := r.pending.led
	var first *entry
	if len(b.requests) > 0 {
		first = r.pending.byKey[keyOf(b.requests[0])]
	}
	for _, q := range b.requests {
		if e := r.pending.byKey[keyOf(q)]; e != nil {
			r.pace.executed(e)
			e.fair = r.inTurn(b.requests[0], first, e)
			r.left[keyOf(q)] = e
		}
		r.pending.remove(keyOf(q))
	}
	if len(b.requests) > 0 {
		led[b.requests[0].Client] = seq
	}
	r.overtaken(s)
	if r.peek(seq+2*r.p.Window) != nil {
		r.arrived = true // it may be voted for now
	}
	if next := r.peek(seq + r.p.Window); next != nil && next.proposal != nil {
		next.ripe = r.now // a primary may send its slots long ahead
	}
}

func newOrdered(p *Params, seq Seq, d, history wire.Digest, b *batch) Ordered {
	return Ordered{Seq: seq, Time: b.Time, Digest: d, History: history, Requests: b.requests,
		Interval: seq%p.Interval == 0, MayEnd: b.mayEnd()}
}

// chain is H(s) = SHA-256(H(s−1), batch digest).
func chain(history, d wire.Digest) wire.Digest {
	var b [64]byte
	copy(b[:], history[:])
	copy(b[32:], d[:])
	return wire.Digest(ResultDigest(b[:]))
}

// onSynced learns that records are durable: D rises, own commits count, and
// what waited may go on.
func (r *Replica) onSynced(records uint64) {
	if records <= r.synced {
		return
	}
	wasHeld := r.synced < r.votable
	r.synced = records
	mark, i := r.mark, 0
	for ; i < len(r.awaits) && r.awaits[i].record <= records; i++ {
		a := &r.awaits[i]
		r.mark = max(r.mark, a.seq)
		if a.done {
			r.lasting = max(r.lasting, a.seq)
		}
		if a.commit != nil && a.commit.Seq > r.low {
			s := r.slot(a.commit.Seq)
			if c := &s.commits[r.self]; !c.ok || c.vote.View < a.commit.View {
				*c = commit{*a.commit, true}
			}
			r.tryCommit(s)
		}
	}
	r.awaits = append(r.awaits[:0], r.awaits[i:]...)
	r.execute()
	if r.mark > mark || wasHeld && r.synced >= r.votable {
		r.advanceAll()
	}
	r.tryNewView()
}

// advanceAll looks again at every open slot.
func (r *Replica) advanceAll() {
	view := r.view
	for r.closed = max(r.closed, r.low); r.peek(r.closed + 1).isClosed(); {
		r.closed++
	}
	for seq := r.closed + 1; seq <= r.last && r.view == view; seq++ {
		if s := r.peek(seq); s != nil {
			r.advance(s)
		}
	}
	r.execute()
}

// abstains reports whether this replica may have voted at seq in the present
// view before a restart, without knowing how (D3).
func (r *Replica) abstains(seq Seq) bool {
	if seq > r.abstain || r.view != r.abstainIn {
		return false
	}
	s := r.peek(seq)
	return s == nil || !s.voted
}
