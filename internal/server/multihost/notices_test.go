package multihost

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

var (
	lowerHalf   = directory.Ranges{{Hi: directory.Space / 2}}
	upperHalf   = directory.Everything().Without(lowerHalf)
	here, there = nameIn(lowerHalf), nameIn(upperHalf)
)

func nameIn(ranges directory.Ranges) string {
	for i := 0; ; i++ {
		if name := fmt.Append(nil, "k", i); ranges.Has(directory.Position(name)) {
			return string(name)
		}
	}
}

// noticeRig is the only member of group 1, which owns the keyspace here, and one transaction.
// The test plays group 2, which owns the keyspace there.
type noticeRig struct {
	*rig
	manifest twophase.Manifest
}

var noticePart = kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k")}}}

func newNoticeRig(t *testing.T, coordinator, participant string) *noticeRig {
	return noticeMember(t, 4, rigFounding(4), coordinator, participant)
}

func noticeMember(t *testing.T, id int, f *directory.Founding, coordinator, participant string) *noticeRig {
	f.Groups[1].Ranges, f.Groups[2].Ranges = lowerHalf, upperHalf
	r := foundedRig(t, id, f)
	r.restart(r.source.Export())
	r.settle()
	digest := sha256.Sum256(noticePart.Encode())
	return &noticeRig{r, twophase.Manifest{Client: keyOf(clientID), Deadline: r.clock.wall + 9000,
		Parts: []twophase.Member{{Keyspace: coordinator, Digest: digest}, {Keyspace: participant, Digest: digest}}}}
}

// clientRequest returns the first request of a new session in the keyspace here.
func (r *noticeRig) clientRequest(op kv.Op) *wire.Frame {
	q := message.Request{Keyspace: []byte(here), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(r.clock.wall))
	return message.NewRequest(r.keeper.Epoch.Config, rigSigners[clientID], q, [][]byte{op.Encode()}).Frame()
}

func (r *noticeRig) prepare() {
	r.deliver(clientID, r.clientRequest(kv.Prepare{Manifest: r.manifest.Encode(), Part: noticePart}))
	r.settle()
}

func (r *noticeRig) locked() bool { return r.Replica(1).Host.Plane().Ledger(here).Locked() }

// say delivers a notice of the keyspace there from a node that claims to speak for a group.
func (r *noticeRig) say(from int, group uint64, kind twophase.Kind, repeat bool) {
	notice := twophase.Notice{Link: twophase.Link{ID: r.manifest.ID(), From: there, To: here}, Kind: kind}
	r.tell(from, 1, &control.Notices{Sender: group, Repeat: repeat, List: []twophase.Notice{notice}})
	r.settle()
}

// told returns the kinds of the notices that have gone to a node.
func (r *noticeRig) told(to int, repeat bool) (kinds []twophase.Kind) {
	for _, m := range sentTo[*control.Notices](r.rig, to) {
		for _, notice := range m.List {
			if m.Repeat == repeat {
				kinds = append(kinds, notice.Kind)
			}
		}
	}
	return kinds
}

// flood has a node send notices about transactions that the keyspace here has not seen. It speaks for its own group.
func (r *noticeRig) flood(from, count int) {
	var all []twophase.Notice
	for i := range count {
		id := twophase.ID{Deadline: r.manifest.Deadline + int64(i), Hash: [32]byte{byte(from)}}
		all = append(all, twophase.Notice{Link: twophase.Link{ID: id, From: there, To: here}, Kind: twophase.Abort})
	}
	for list := range slices.Chunk(all, control.MaxNotices) {
		r.tell(from, 1, &control.Notices{Sender: uint64(from / 4), List: list})
	}
}

func TestNoticeNeedsAWeakQuorumOfItsKeyspacesGroup(t *testing.T) {
	type saying struct {
		from  int
		group uint64
		kind  twophase.Kind
	}
	const commit = twophase.CommitThen
	for name, x := range map[string]struct {
		moving  bool // the keyspace there is on its way to group 0
		sayings []saying
		unlocks bool
	}{
		"two members":         {false, []saying{{8, 2, commit}, {9, 2, commit}}, true},
		"two beside a liar":   {false, []saying{{8, 2, commit}, {9, 2, twophase.Abort}, {10, 2, commit}}, true},
		"one member twice":    {false, []saying{{8, 2, commit}, {8, 2, commit}}, false},
		"two that disagree":   {false, []saying{{8, 2, commit}, {9, 2, twophase.Abort}}, false},
		"no members":          {false, []saying{{8, 2, commit}, {0, 2, commit}, {8, 2, commit}, {clientID, 2, commit}}, false},
		"no owner":            {false, []saying{{0, 0, commit}, {1, 0, commit}}, false},
		"no group":            {false, []saying{{8, 9, commit}, {9, 9, commit}}, false},
		"a move's target":     {true, []saying{{0, 0, commit}, {1, 0, commit}}, true},
		"one of either group": {true, []saying{{8, 2, commit}, {0, 0, commit}}, false},
	} {
		r := newNoticeRig(t, there, here)
		if x.moving {
			r.must(r.edit.Apply(directory.Plan{&directory.StartMove{Source: 2, Target: 0, Ranges: upperHalf}}))
			r.announce()
		}
		r.prepare()
		r.expect(r.locked() && len(r.told(11, false)) == 1 && (len(r.told(3, false)) == 1) == x.moving, "%s: the vote has gone to the wrong groups", name)
		for _, s := range x.sayings {
			r.say(s.from, s.group, s.kind, false)
		}
		r.expect(r.locked() != x.unlocks, "I20: %s: locked is %t", name, r.locked())
	}
}

func TestWordOfAFormerMemberDoesNotCount(t *testing.T) {
	r := newNoticeRig(t, there, here)
	r.prepare()
	r.say(11, 2, twophase.Abort, false)
	r.seat(2, true, 8, 9, 10, spareID)
	r.announce()
	r.say(spareID, 2, twophase.Abort, false)
	r.expect(r.locked(), "I20: a liar and its successor have aborted a transaction")
}

// A repetition is ignored only if the keyspace does not need it.
func TestRepetitionsReplaceLostNotices(t *testing.T) {
	for _, early := range []bool{false, true} {
		r := newNoticeRig(t, here, there)
		if !early {
			r.prepare()
		}
		r.say(8, 2, twophase.VoteElse, true)
		r.say(9, 2, twophase.VoteElse, true)
		if early {
			r.prepare()
		}
		r.expect(!r.locked() && slices.Contains(r.told(8, false), twophase.CommitElse), "I9: repeated votes have no effect; early: %t", early)
	}
}

func TestOutdatedVotesDisplaceNoUnconfirmedNotice(t *testing.T) {
	r := newNoticeRig(t, here, there)
	r.prepare()
	vote := func(repeat bool) {
		r.say(10, 2, twophase.VoteThen, repeat)
		r.say(11, 2, twophase.VoteThen, repeat)
	}
	vote(false)
	r.say(8, 2, twophase.Finished, false)
	vote(true)
	r.say(9, 2, twophase.Finished, false)
	vote(true)
	open := func() bool { return r.Replica(1).Host.Plane().Ledger(here).Announcing(r.manifest.ID()) }
	r.expect(open(), "the coordinator does not wait for the participant")
	r.now += deferFor
	r.settle()
	r.expect(!open(), "I9: outdated votes keep the record open")
}

func TestEarlyVoteNeedsNoRepetition(t *testing.T) {
	r := newNoticeRig(t, here, there)
	r.say(8, 2, twophase.VoteThen, false)
	r.say(9, 2, twophase.VoteThen, false)
	r.prepare()
	r.settle()
	r.expect(!r.locked() && slices.Equal(r.told(8, false), []twophase.Kind{twophase.CommitThen}) && r.told(8, true) == nil,
		"the coordinator has sent %v, and repeated %v", r.told(8, false), r.told(8, true))
}

func TestEarlyNoticesAreBoundedAndDelayNoTransaction(t *testing.T) {
	r := newNoticeRig(t, here, there)
	in := &r.Replica(1).notices.incoming
	r.flood(8, maxEarlyOfSender+1)
	r.expect(len(in.young) == maxEarlyOfSender, "%d notices of one sender are kept", len(in.young))
	for from := 9; from <= 11; from++ {
		r.flood(from, maxEarlyOfSender)
	}
	r.say(8, 2, twophase.VoteThen, false)
	r.say(9, 2, twophase.VoteThen, false)
	r.expect(len(in.young) == maxEarly, "%d notices are kept", len(in.young))

	r.prepare()
	r.expect(slices.Equal(r.told(8, true), []twophase.Kind{twophase.Ask}), "a member that has dropped votes sends %v", r.told(8, true))
	r.say(8, 2, twophase.VoteThen, false)
	r.say(9, 2, twophase.VoteThen, false)
	r.expect(!r.locked(), "I22: early notices have crowded out wanted ones")

	for range 2 {
		r.now += generationLength
		r.say(8, 2, twophase.Ask, false)
	}
	r.expect(len(in.young)+len(in.old) == 0, "%d notices are never forgotten", len(in.young)+len(in.old))
}

// The four members of one group reach the total just as each reaches its own limit, so this takes more senders.
func TestEarlyNoticesOfAllSendersAreBoundedTogether(t *testing.T) {
	r := newNoticeRig(t, here, there)
	r.must(r.edit.Apply(directory.Plan{&directory.StartMove{Source: 2, Target: 0, Ranges: upperHalf}}))
	r.announce()
	for _, from := range []int{0, 8, 9, 10, 11} {
		r.flood(from, maxEarlyOfSender-1)
	}
	kept := len(r.Replica(1).notices.incoming.young)
	r.expect(kept == maxEarly, "%d notices of five senders are kept, want %d", kept, maxEarly)
}

func TestRepetitionsBackOffAndSurviveARestart(t *testing.T) {
	r := newNoticeRig(t, there, here)
	began := r.clock.wall
	r.prepare()
	var got []int64
	for r.clock.wall < r.manifest.Deadline+5000 {
		r.sent = nil
		if r.round(func() {}); r.told(8, true) != nil {
			got = append(got, r.clock.wall-began)
		}
	}
	want := []int64{1000, 2000, 4000, 6000, 8000, 9000, 9250, 9500, 10_000, 11_000, 13_000}
	r.expect(slices.EqualFunc(got, want, func(got, want int64) bool { return got >= want && got < want+300 }), "the vote is repeated after %v ms", got)

	r.restart(r.source.Export())
	r.sent = nil
	for end := r.now + 3*second; r.now < end; {
		r.settle()
	}
	r.expect(slices.Contains(r.told(8, true), twophase.VoteThen), "I22: the vote is not repeated after a restart")
}

func TestAbsenceCountsOnceAgreedTimeHasPassedTheDeadline(t *testing.T) {
	for question, answer := range map[twophase.Kind]twophase.Kind{twophase.VoteThen: twophase.Abort, twophase.Ask: twophase.Finished} {
		r := newNoticeRig(t, here, there)
		r.say(8, 2, question, true)
		r.expect(r.told(8, false) == nil, "I20: kind %d is answered before the deadline", question)
		r.now += 10 * second
		r.say(8, 2, question, true)
		r.expect(r.told(8, false) == nil, "I20: kind %d is answered by the member's own clock", question)
		r.say(8, 2, question, false)
		r.expect(r.told(8, false) == nil, "kind %d is answered although it is no repetition", question)
		r.say(8, 2, question, true)
		r.expect(slices.Equal(r.told(8, false), []twophase.Kind{answer}), "I22: an idle group answers kind %d with %v", question, r.told(8, false))
	}
}

func TestNoAnswerForAKeyspaceThatIsNotServed(t *testing.T) {
	r := newNoticeRig(t, here, there)
	past := twophase.Notice{Link: twophase.Link{ID: twophase.ID{Deadline: 1}, From: there}, Kind: twophase.VoteThen}
	r.prepare() // so that agreed time has begun
	for _, past.To = range []string{here, there} {
		r.tell(8, 1, &control.Notices{Sender: 2, Repeat: true, List: []twophase.Notice{past}})
		r.expect((r.told(8, false) != nil) == (past.To == here), "I20: for %s, the answers are %v", past.To, r.told(8, false))
	}
}

func TestFinishedIsSentWithoutCompany(t *testing.T) {
	r := newNoticeRig(t, there, here)
	r.prepare()
	r.say(8, 2, twophase.CommitThen, false)
	r.say(9, 2, twophase.CommitThen, false)
	r.settle()
	r.expect(slices.Equal(r.told(8, false), []twophase.Kind{twophase.Finished}), "the participant has sent %v", r.told(8, false))
	for end := r.now + second; r.now < end; {
		r.settle()
	}
	r.expect(r.Replica(1).notices.due() == never, "I10: the member still has a timer")
}

func TestFullBatchOfNoticesDoesNotWait(t *testing.T) {
	r := newNoticeRig(t, there, here)
	replica := r.Replica(1)
	for batch := range 2 {
		replica.notices.outgoing.rate.next, replica.notices.stating.rate.next = never-1, never-1
		r.sent = nil
		var manifests []twophase.Manifest
		for i := range fullBatch {
			r.expect(len(r.told(8, false)) == 0, "%d votes do not wait for the rate limit", i)
			part := kv.Txn{Then: []kv.Op{kv.Put{Key: []byte{'k', byte(batch), byte(i)}}}}
			r.manifest.Parts = []twophase.Member{{Keyspace: there}, {Keyspace: here, Digest: sha256.Sum256(part.Encode())}}
			r.manifest.Deadline = r.clock.wall + 9000
			manifests = append(manifests, r.manifest)
			r.deliver(clientID, r.clientRequest(kv.Prepare{Manifest: r.manifest.Encode(), Part: part}))
			r.settle()
		}
		r.expect(len(r.told(8, false)) == fullBatch, "%d votes of a full batch are sent", len(r.told(8, false)))
		prepared := replica.Host.Plane().Ledger(here).Bytes()
		var aborts []twophase.Notice
		for _, m := range manifests {
			aborts = append(aborts, twophase.Notice{Link: twophase.Link{ID: m.ID(), From: there, To: here}, Kind: twophase.Abort})
		}
		for list := range slices.Chunk(aborts, fullBatch-1) {
			r.expect(replica.Host.Plane().Ledger(here).Bytes() == prepared, "less than a full batch is stated in spite of the rate limit")
			r.tell(8, 1, &control.Notices{Sender: 2, List: list})
			r.tell(9, 1, &control.Notices{Sender: 2, List: list})
			r.settle()
		}
		r.expect(!r.locked(), "a full batch of decisions is not stated")
	}
}
