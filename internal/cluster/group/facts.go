package group

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file is how a group learns facts from outside its own state: a new policy, orders from the directory,
// the pages of a move, or that a node is down.
//
// Execution cannot look these up, because each member has a different view, and the replicas would diverge. Nor
// can it believe one member, who may lie, for example to grant a client access. So the members vote through the
// group's own order [I13]:
//
//  1. A member verifies a fact by itself, and submits a "statement" of it in a Witness request. The statement
//     has a subject (a topic and an ID), a number, and the digest of a value.
//  2. witness ignores statements that are not "open", which means that they could not change the state now. It
//     records the others in the subject's "ballot", which keeps one vote for each member.
//  3. Once f+1 votes match, at least one comes from a correct member. The fact is "carried", and is applied as
//     soon as a matching statement brings the value itself.
//  4. A new epoch, which is a change of members, discards all votes. Votes on things that can stop being true
//     also expire.
//
// For example, a group of four (f = 1) has policy 7. A liar states a policy 8 of its own invention, and member
// A states the real one. Each has one vote, so nothing happens. When B states the same as A, every replica
// adopts the real policy 8 in that slot. C's statement then comes too late to be open, and is ignored.
//
// Seven topics are counted differently. A node's health, that no proof stands against its key rotation, and that
// the group's time is ahead of the clocks, need a quorum, because a correct member can be wrong about them.
// So does a rollback; see RollbackStatement. A change of members needs a quorum of the next
// members to state that they hold a recent state. For acknowledgements of pages, the highest number that f+1
// members have reached counts. And each member measures the group's traffic by itself, so those statements
// differ, and survey.go combines them.
//
// See docs/internals/protocol/directory.md.

// How long a vote counts if what it states can stop being true, in milliseconds of running time (see timeline).
const (
	ReadyFor   = 10_000
	opinionFor = 60_000
)

// ballot is the statements on one subject in one epoch: one for each member and the learner.
type ballot struct {
	epoch uint64
	votes []vote
}

type vote struct {
	author auth.PublicKey
	number uint64
	digest wire.Digest
	time   int64
}

func (b *ballot) Code(c *codec.Coder) {
	codec.Numbers(c, &b.epoch)
	codec.List(c, &b.votes, quorum.MaxN+1, func(v *vote, c *codec.Coder) {
		codec.Hash(&v.author, c)
		codec.Numbers(c, &v.number)
		codec.Hash(&v.digest, c)
		codec.Numbers(c, &v.time)
	})
}

func ballotKey(subject control.Subject) []byte {
	return append([]byte{rowStatements}, codec.Encode(&subject)...)
}

// readBallot returns the votes on a subject in this epoch. It drops those of earlier epochs, because each epoch
// may have f different liars, whose votes could otherwise add up to f+1.
func readBallot(e *Env, subject control.Subject) (b ballot) {
	if raw, ok := e.Control.Get(ballotKey(subject)); ok {
		codec.MustDecode(raw, &b)
	}
	if b.epoch != e.Epoch.Config.Epoch {
		return ballot{epoch: e.Epoch.Config.Epoch}
	}
	return b
}

// lifetime returns how long a vote counts. Unless what it states stays true, it must expire, or a
// faulty member could complete it long after its author has changed its mind.
func (s *State) lifetime(e *Env, t control.Topic) int64 {
	switch t {
	case control.TopicReady:
		return ReadyFor
	case control.TopicCheckpoints:
		return demandFor
	case control.TopicHealth, control.TopicClock, control.TopicQuotas, control.TopicRemoval, control.TopicRotation, control.TopicRollback:
		return opinionFor
	case control.TopicPlan, control.TopicDisk, control.TopicActivate:
		if protocol.Has(max(s.Policy.Protocol, s.Preparing(e)), protocol.FreshVotes) {
			return opinionFor
		}
	}
	return 1 << 62
}

// matching returns the authors of the votes since a time that equal a statement.
func (b *ballot) matching(st *control.Statement, since int64) (authors []auth.PublicKey) {
	for _, v := range b.votes {
		if v.number == st.Number && v.digest == st.Digest && v.time >= since {
			authors = append(authors, v.author)
		}
	}
	return authors
}

// cast replaces the author's vote, unless that has a higher number.
func (b *ballot) cast(v vote) {
	if at := slices.IndexFunc(b.votes, func(old vote) bool { return old.author == v.author }); at < 0 {
		b.votes = append(b.votes, v)
	} else if b.votes[at].number <= v.number {
		b.votes[at] = v
	}
}

// highest returns the highest number that at least count votes have reached.
func (b *ballot) highest(count int) uint64 {
	numbers := make([]uint64, count)
	for _, v := range b.votes {
		numbers = append(numbers, v.number)
	}
	slices.Sort(numbers)
	return numbers[len(numbers)-count]
}

// open reports whether a statement could still change the state. Only open statements are stored, so this also
// bounds the number of ballots that a liar can create.
func (s *State) open(e *Env, d *directory.Directory, st *control.Statement) bool {
	phase, done := s.Status.Phase, control.PageNumber(s.Status.Move, s.move.acked)
	keeper := s.Group == 0 && s.founding == nil
	switch st.Topic {
	case control.TopicPolicy, control.TopicPolicyChange:
		return st.ID == 0 && s.Group != 0 && st.Number > s.Policy.Number
	case control.TopicOrders:
		return st.ID == 0 && s.Group != 0 && st.Number > s.Orders.Number
	case control.TopicReady:
		return st.ID == 0 && s.Step() != nil && st.Number == s.Step().Number
	case control.TopicPage:
		return st.ID == st.Number%control.Window && phase == directory.Receiving && st.Number > done && st.Number <= done+control.Window &&
			!s.move.early[st.Number%control.Window]
	case control.TopicAck:
		return st.ID == 0 && (phase == directory.Sending || phase == directory.Sealed) && st.Number > done && st.Number <= done+uint64(len(s.move.pages))
	case control.TopicStatus:
		return keeper && st.ID != 0 && d.Group(st.ID) != nil && st.Number > d.Group(st.ID).Status.Number
	case control.TopicHealth:
		if !keeper {
			return s.Group == 0 // the slot that orders it founds the directory first
		}
		n := d.Node(int(min(st.ID, directory.MaxNodes)))
		return n != nil && st.Number == n.Verdicts+1 && len(st.Value) == 1 && d.Accepts(n, directory.Health(st.Value[0]), &s.Policy.Settings, s.now(e))
	case control.TopicClock:
		return st.ID == 0 && st.Number == s.timeline.corrections+1 && s.setBack(e)
	case control.TopicSupport, control.TopicActivate:
		return keeper && upgradeOpen(d, st)
	case control.TopicCheckpoints:
		return st.ID == 0 && st.Number == 0
	case control.TopicRollback:
		return s.has(protocol.Rollbacks) && st.ID == 0 && st.Number == s.rollbacks.count+1
	case control.TopicTraffic:
		return s.has(protocol.Balancing) && st.ID == 0 && st.Number == s.Report.Number+1 && !s.survey.scanning
	case control.TopicReport:
		if !keeper {
			return s.has(protocol.Balancing) && s.Group == 0 // as for TopicHealth
		}
		return s.has(protocol.Balancing) && d.Group(st.ID) != nil && st.Number > Recorded(e, st.ID)
	case control.TopicQuotas:
		return keeper && st.ID == 0 && st.Number == s.Policy.Number+1
	case control.TopicDisk:
		return s.has(protocol.Balancing) && keeper && s.diskOpen(e, d, st)
	case control.TopicProof, control.TopicRemoval, control.TopicRotation:
		if !keeper {
			return s.has(protocol.Convictions) && s.Group == 0 // as for TopicHealth
		}
		return s.convictionOpen(e, d, st)
	default:
		return keeper && st.ID == 0 && st.Number == d.Head().Plans+1
	}
}

// Standing is where a statement stands in the executed state.
type Standing struct {
	Open    bool             // it could still take effect
	Agreed  bool             // f+1 members have stated it; a fact now lacks only its value
	Authors []auth.PublicKey // the members whose matching votes are too recent to need repeating
}

// Standing tells a member what is left to do about a statement.
func (s *State) Standing(e *Env, st *control.Statement) Standing {
	if !s.open(e, s.edit(e), st) {
		return Standing{}
	}
	b := readBallot(e, st.Subject)
	authors := b.matching(st, s.running(e)-s.lifetime(e, st.Topic)/2)
	return Standing{true, len(authors) >= e.Epoch.Config.Size().Weak(), authors}
}

func (s *State) witness(e *Env, d *directory.Directory, author auth.PublicKey, w *control.Witness) {
	for i := range w.Statements {
		st, entitled := &w.Statements[i], slices.Contains(e.Epoch.Config.Members, author)
		if st.Topic == control.TopicReady {
			entitled = s.Learner(author)
		}
		if !entitled || w.Epoch != e.Epoch.Config.Epoch || !s.open(e, d, st) {
			continue
		}
		if st.Topic == control.TopicTraffic { // members do not state equal values
			s.noteTraffic(e, author, st)
			continue
		}
		b := readBallot(e, st.Subject)
		if st.Topic == control.TopicReady { // the learners of dropped steps would pile up
			b.votes = slices.DeleteFunc(b.votes, func(v vote) bool { return v.number != st.Number })
		}
		b.cast(vote{author, st.Number, st.Digest, s.running(e)})
		e.Control.Set(ballotKey(st.Subject), codec.Encode(&b))
		s.slot.Touched = true
		if st.Topic == control.TopicAck {
			s.acknowledge(e, b.highest(e.Epoch.Config.Size().Weak()))
		} else if s.carried(e, st, b.matching(st, s.running(e)-s.lifetime(e, st.Topic))) && sha256.Sum256(st.Value) == st.Digest {
			s.apply(e, d, st)
		}
	}
}

// carried reports whether the authors of equal statements are enough.
func (s *State) carried(e *Env, st *control.Statement, authors []auth.PublicKey) bool {
	switch cfg := e.Epoch.Config; st.Topic {
	case control.TopicReady:
		return len(authors) >= s.Orders.Step.Next.Size().Quorum() && s.LearnerAmong(cfg, authors)
	case control.TopicHealth, control.TopicClock, control.TopicRotation, control.TopicRollback: // an opinion: f liars and one member with a bad link must not be enough
		return len(authors) >= cfg.Size().Quorum()
	default:
		return len(authors) >= cfg.Size().Weak()
	}
}

// LearnerAmong reports whether the pending step's newcomer, if it has one, is one of keys.
func (s *State) LearnerAmong(cfg *message.Config, keys []auth.PublicKey) bool {
	return !slices.ContainsFunc(s.Orders.Step.Next.Members.Keys(), func(key auth.PublicKey) bool {
		return !slices.Contains(cfg.Members, key) && !slices.Contains(keys, key)
	})
}

// apply acts on a statement that at least one correct member has made.
func (s *State) apply(e *Env, d *directory.Directory, st *control.Statement) {
	switch st.Topic {
	case control.TopicPolicy:
		s.setPolicy(e, st.Value)
	case control.TopicPolicyChange:
		s.changePolicy(e, st.Value)
	case control.TopicOrders:
		var o directory.Orders
		codec.MustDecode(st.Value, &o)
		s.setOrders(e, o)
	case control.TopicReady:
		s.closeEpoch()
	case control.TopicPage:
		if st.Number == s.NextPage() {
			s.importPage(e, st.Value)
		} else if s.KeepsEarlyPages() {
			s.keepEarlyPage(e, st.Number, st.Value)
		}
	case control.TopicStatus:
		var status directory.Status
		codec.MustDecode(st.Value, &status)
		d.Report(st.ID, status)
	case control.TopicHealth:
		d.SetHealth(int(st.ID), directory.Health(st.Value[0]))
	case control.TopicSupport:
		d.SetSupport(d.Node(int(st.ID)))
	case control.TopicActivate:
		d.Activate()
	case control.TopicClock:
		s.correctClock(e, d)
	case control.TopicReport:
		s.recordReport(e, st)
	case control.TopicQuotas:
		s.setVerdict(e, d, st)
	case control.TopicDisk:
		var disk directory.Disk
		codec.MustDecode(st.Value, &disk)
		d.SetDisk(int(st.ID), disk)
	case control.TopicProof:
		s.convict(e, d, st.Value)
	case control.TopicRemoval:
		d.StartRemoval(binary.BigEndian.Uint64(st.Value))
	case control.TopicRotation:
		s.allowRotation(e, d, st.ID)
	case control.TopicRollback:
		s.rollBack(e)
	case control.TopicPlan:
		var p directory.Plan
		codec.MustDecode(st.Value, &p)
		_ = d.Apply(p) // outdated actions are skipped, and planned again if they are still needed
		s.dropReports(e, d, p)
	}
}
