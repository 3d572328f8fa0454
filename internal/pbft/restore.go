package pbft

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// ErrRecord says that a log record does not decode: the log is not ours, or
// was written by another version.
var ErrRecord = errors.New("log record does not decode")

// Restore collects the records of a log, oldest first, and makes the replica
// that wrote them. The zero value with Config set is ready.
type Restore struct {
	Config *message.Config

	mark      message.Seq
	view      message.View
	abstainIn message.View
	abstain   message.Seq
	change    *change
	changes   []*change
	newView   *message.Message
	own       []*message.Message // votes
	votes     []*message.Message // checkpoints
	stable    *message.Stable
	certs     map[message.Seq]*message.Prepared
	prepared  message.Seq // highest of certs
	executed  map[message.Seq]wire.Digest
	last      message.Seq // highest executed
	batches   map[wire.Digest]*content.Batch

	divergence Divergence
}

// Record takes the next record. Records of other groups and epochs are not
// for this replica and are passed over. The signatures were checked before
// the record was written, and the log's checksums protect it.
func (s *Restore) Record(record []byte) error {
	if s.batches == nil {
		s.batches, s.certs, s.executed = map[wire.Digest]*content.Batch{}, map[message.Seq]*message.Prepared{}, map[message.Seq]wire.Digest{}
	}
	r := wire.NewReader(record)
	kind := r.U8()
	if group, epoch := r.U64(), r.U64(); group != s.Config.Group || epoch != epochField(kind, s.Config.Epoch) {
		return nil
	}
	if kind == 0 || kind >= recEnd && kind != recDivergence {
		return ErrRecord
	}
	s.take(kind, &r)
	if r.Done() != nil {
		return ErrRecord
	}
	return nil
}

func (s *Restore) take(kind uint8, r *wire.Reader) {
	switch kind {
	case recVote:
		s.takeVote(s.message(r))
	case recBatch:
		s.takeBatch(r)
	case recPrepared:
		p := message.DecodePrepared(s.Config, r)
		s.mark, s.prepared = max(s.mark, p.Seq), max(s.prepared, p.Seq)
		if have := s.certs[p.Seq]; have == nil || have.View <= p.View {
			s.certs[p.Seq] = &p
		}
	case recView:
		s.takeView(r)
	case recChange:
		if m := s.message(r); m != nil {
			if c, ok := message.Body(m).(*message.ViewChange); ok {
				s.changes = append(s.changes, &change{ViewChange: c, frame: m.Frame, author: m.Author()})
				return
			}
		}
		r.Fail()
	case recNewView:
		s.newView = s.message(r)
		if s.newView == nil || s.newView.Kind() != message.KindNewView {
			r.Fail()
		}
	case recCheckpoint:
		if m := s.message(r); m != nil && m.Kind() == message.KindCheckpoint {
			s.votes = append(s.votes, m)
			s.mark = max(s.mark, message.CheckpointOf(m).Seq)
		}
	case recStable:
		if c := message.DecodeStable(s.Config, r); message.SeqOf(c) > message.SeqOf(s.stable) {
			s.stable = c
			s.mark = max(s.mark, c.Seq)
		}
		if message.SeqOf(s.stable) >= s.divergence.Seq {
			s.divergence = Divergence{}
		}
	case recDivergence:
		s.divergence = Divergence{Seq: message.Seq(r.U64()), NoQuorum: r.Bool(), Root: r.Digest()}
	case recExecuted:
		seq := message.Seq(r.U64())
		if seq == 0 || seq > message.MaxSeq {
			r.Fail()
			return
		}
		s.executed[seq] = r.Digest()
		s.last, s.mark = max(s.last, seq), max(s.mark, seq)
	case recMark:
		s.mark = max(s.mark, message.Seq(r.U64()))
		s.abstainIn, s.abstain = message.View(r.U64()), message.Seq(r.U64())
		if max(s.mark, s.abstain) > message.MaxSeq {
			r.Fail()
		}
	}
}

// message decodes one logged frame.
func (s *Restore) message(r *wire.Reader) *message.Message {
	f, err := wire.Decode(r.Bytes(wire.MaxFrame))
	if err != nil {
		r.Fail()
		return nil
	}
	m, err := message.Decode(s.Config, f)
	if err != nil {
		r.Fail()
		return nil
	}
	return m
}

func (s *Restore) takeVote(m *message.Message) {
	if m == nil {
		return
	}
	if v, ok := m.Vote(); ok {
		s.own = append(s.own, m)
		s.mark = max(s.mark, v.Seq)
	}
}

func (s *Restore) takeBatch(r *wire.Reader) {
	m := s.message(r)
	if m == nil {
		return
	}
	body, ok := m.Batch()
	if !ok {
		r.Fail()
		return
	}
	b := &content.Batch{Batch: *body, Frame: m.Frame, Whole: true, Logged: true}
	for range r.Count(message.MaxBatch, wire.SignedOverhead) {
		m := s.message(r)
		if m == nil {
			return
		}
		q, ok := m.Request()
		if !ok {
			r.Fail()
			return
		}
		b.Bodies = append(b.Bodies, q)
	}
	s.batches[m.Frame.Digest()] = b
}

func (s *Restore) takeView(r *wire.Reader) {
	v := message.View(r.U64())
	if v > message.MaxView {
		r.Fail()
		return
	}
	raw := r.Bytes(wire.MaxFrame)
	s.view, s.change, s.newView, s.changes, s.own = v, nil, nil, nil, nil
	if len(raw) == 0 {
		return
	}
	f, err := wire.Decode(raw)
	if err != nil {
		r.Fail()
		return
	}
	m, err := message.Decode(s.Config, f)
	if err != nil || m.Kind() != message.KindViewChange {
		r.Fail()
		return
	}
	s.change = &change{ViewChange: message.ViewChangeOf(m), frame: f, author: m.Author()}
}

// Kept are the slots whose states must not be lost (D4): that of the newest
// stable checkpoint, 0 if there is none, and of later ones signed here.
func (s *Restore) Kept() (stable message.Seq, signed []message.Seq) {
	stable = max(message.SeqOf(s.stable), s.Config.Base.Seq)
	for _, m := range s.votes {
		if k := message.CheckpointOf(m); k.Seq > stable {
			signed = append(signed, k.Seq)
		}
	}
	return stable, append(signed, stable)
}

// Stable is the newest stable certificate, nil if there is none of this epoch.
func (s *Restore) Stable() *message.Stable {
	if message.IsBare(s.stable) {
		return nil
	}
	return s.stable
}

// Applied is where the rows stand.
type Applied struct {
	Seq     message.Seq
	Time    int64 // agreed time at Seq
	History wire.Digest
	Partial bool // another state was being installed over it
	Over    bool // Seq was the last of the epoch
}

// Replica makes the replica. clean says that the log's last record was
// written by a clean stop, or is the genesis record: all own votes are known.
// out gets the executions to repeat above applied, and what must be said and
// logged first.
func (s *Restore) Replica(o Options, applied Applied, clean bool, out *Effects) *Replica {
	r := newReplica(o)
	r.eff = out
	r.view, r.active = s.view, s.view == 0 || s.newView != nil
	r.wal.mark, r.log.prepared = max(r.wal.mark, s.mark, applied.Seq), s.prepared
	r.exec.jump(Installed{Seq: applied.Seq, Time: applied.Time, History: applied.History, Over: applied.Over}, r.now)
	if s.stable != nil && s.stable.Seq >= r.log.low {
		r.checkpoints.stable, r.log.low, r.eff.Stable = s.stable, s.stable.Seq, s.stable
	}
	r.views.own, r.views.newView, r.views.basis = s.change, s.newView, s.changes
	if s.change != nil {
		r.views.latest[r.self] = s.change
	}
	s.restoreBatches(r)
	for _, m := range s.votes {
		r.checkpoints.add(r.self, m)
		r.checkpoints.requestRoot(message.CheckpointOf(m).Seq)
	}
	signed, _ := r.checkpoints.newest(r.self)
	r.divergence.restore(s.divergence, signed)
	if stable := s.Stable(); stable != nil { // the log need not hold its vote for that slot any more
		r.divergence.disowned = max(r.divergence.disowned, stable.Seq)
	}
	s.slots(r)
	r.wal.abstainIn, r.wal.abstain = s.abstainIn, s.abstain
	if !clean && r.active {
		r.wal.crashed(r.view)
	}
	r.wal.logMark(r.eff)
	r.eff.Sync = true
	if r.log.low > 0 && s.mark == 0 {
		r.wal.holdVotes() // the first vote of an epoch waits until the log names it
	}
	if r.catchUp.behind = applied.Partial || applied.Seq < o.Config.Base.Seq; !r.catchUp.behind {
		s.replay(r)
	}
	r.wal.lasting, r.checkpoints.rooted = r.exec.ordered, r.exec.ordered
	r.sweep() // the log holds more than is needed
	r.transfer()
	r.log.proposeAbove(max(r.exec.ordered, r.log.low))
	r.catchUp.askAfter(r.now)
	r.ask(message.ToAll)
	r.tryJoined() // a group of one
	out.Wake = r.armed()
	r.eff = nil
	return r
}

func (s *Restore) restoreBatches(r *Replica) {
	for _, b := range s.batches { //order-free: fills a map
		r.store.Restore(b)
	}
}

// slots puts certificates and own votes of the present view back.
func (s *Restore) slots(r *Replica) {
	if r.active && r.views.newView != nil {
		v := message.NewViewOf(r.views.newView)
		for _, p := range v.Proposals {
			vote := message.VoteOf(p)
			r.log.fixed = max(r.log.fixed, vote.Seq)
			if r.log.inWindow(vote.Seq) {
				x := r.log.slot(vote.Seq)
				x.proposal = p
				if r.isPrimary() {
					x.own, x.voted = p, true
				}
			}
		}
		r.log.next = r.log.fixed + 1
	}
	for seq := r.log.low + 1; seq <= r.log.high(); seq++ {
		c := s.certs[seq]
		if c == nil || c.Digest != (wire.Digest{}) && s.batches[c.Digest] == nil {
			continue
		}
		x := r.log.slot(seq)
		x.cert = c
		if c.View == r.view && r.active {
			f := message.ProposalOf(c)
			vote := c.Vote
			x.proposal, x.certain = message.New(f, &vote), true
			x.commits[r.self] = commit{c.Vote, true} // durable: it may be said again
			r.eager(message.ToAll, wire.Encode(message.Header(r.cfg, message.KindCommit, r.self), message.Encode(c.Vote)))
		}
	}
	for _, m := range s.own {
		v := message.VoteOf(m)
		if v.View != r.view || !r.log.inWindow(v.Seq) {
			continue
		}
		x := r.log.slot(v.Seq)
		x.own, x.voted = m, true
		if m.Kind() == message.KindPrepare {
			x.prepares[r.self] = m
		} else {
			x.proposal = m
			r.log.proposeAbove(v.Seq)
		}
		r.eager(message.ToAll, m.Frame)
	}
	for seq := r.log.low + 1; seq <= r.log.high(); seq++ {
		if x := r.log.peek(seq); x != nil && x.proposal != nil {
			r.log.top = seq
		}
	}
}

// replay files what the log says was executed up to the rows, for replicas
// that lag, and executes again what lies above.
func (s *Restore) replay(r *Replica) {
	first := r.exec.ordered + 1
	for first > 1 && s.batch(r, first-1) != nil {
		first--
	}
	for seq := first; seq <= r.exec.ordered; seq++ {
		r.store.Archive(seq, s.executed[seq], s.batch(r, seq))
	}
	for seq := r.exec.ordered + 1; seq <= s.last; seq++ {
		b := s.batch(r, seq)
		if b == nil {
			return // cut off with the tail: others know
		}
		r.deliver(seq, s.executed[seq], b)
	}
	r.trimArchive()
}

// batch returns the whole batch that the log says was executed at seq, or nil.
func (s *Restore) batch(r *Replica, seq message.Seq) *content.Batch {
	d, ok := s.executed[seq]
	if !ok {
		return nil
	}
	if b := r.store.Batch(d); b != nil && b.Whole {
		return b
	}
	return nil
}

// Repeat calls yield for the slots above applied that the log says were
// executed, in order. It is for an epoch that is over: nobody votes in it.
func (s *Restore) Repeat(applied Applied, yield func(*Ordered)) {
	null := &content.Batch{}
	x := execution{history: applied.History}
	for seq := applied.Seq + 1; ; seq++ {
		d, ok := s.executed[seq]
		b := s.batches[d]
		if d.IsZero() {
			b = null
		}
		if !ok || b == nil {
			return
		}
		o := x.advance(&s.Config.Params, seq, d, b, 0)
		yield(&o)
	}
}
