package salvage

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// This file works out what the logs of a group's surviving replicas prove, after the group has lost its quorum.
//
// Too few replicas may be left to outvote a liar. Believing one log could put forged members or writes into the
// recovered state, while using only the last checkpoint would lose the acknowledged writes after it. But the
// logs contain signatures of quorums, which no survivor can forge with its own key, so they can be combined:
//
//  1. Read follows the "closings", the certificates with which each epoch's members hand over to the next, from
//     the group's first epoch. It keeps the longest chain that verifies.
//  2. It reads every log under each of the last four epochs, and collects the "points": checkpoints that a
//     quorum has certified, or with which an epoch begins.
//  3. Reach replays one replica to the newest point that its own log leads to. The caller compares its rows
//     with that point's root.
//  4. Continue executes the later slots that certificates in any of the logs prove.
//
// For example, A and B survive from a group of four. A can reach the certified checkpoint at slot 1,000, where
// its log ends. B's rows are corrupt, but its log has the batches and certificates of slots 1,001 to 1,005. A's
// rows and B's log together give the state at slot 1,005. If B's log also mentions slot 1,006 without proof,
// that slot is not executed, but Known reports it, so that the caller can tell that writes may be lost.
//
// A liar that has collected the retired keys of a quorum of a past epoch can sign anything in that epoch: a
// checkpoint, a slot, or a closing that starts a chain of its own. The logs are read with what is known of later
// epochs, including the group's row in the cluster's directory, which records the members of one epoch:
//
//   - A chain that contradicts the recorded members is ignored. If two others disagree about the end of an epoch,
//     and the row does not tell which is true, Fork reports that, and the caller must refuse to go on.
//   - Only the signatures of the newest known members, and of those just before them, are trusted. Those two
//     differ in one member, so a quorum of either needs current keys. Older signatures are still used, because they
//     are all that a correct survivor has if it lags. But Proves reports false for a state that rests on them,
//     unless trusted members have signed the closing that it has passed since.
//   - Read ignores the points that an epoch has certified after it was closed. Continue fails if the slots of
//     untrusted members run up to or past the closing slot without closing their epoch. Correct logs can do that
//     too, with prepared slots that a later view has replaced. So with trusted members Continue only stays in that
//     epoch, and Ended tells the caller.
//
// For example, the row records epoch 3, A has stopped in epoch 0, and B's chain leads to epoch 1. B may be correct,
// or it may have forged that closing, and nothing here can tell. Its state is used. Outdated reports that later
// writes are lost, and Proves that the state may be false. If neither a log nor the row knows that the forger's
// epoch has ended, the forgery goes unnoticed, which is why retired keys must be destroyed.

// Log is what one replica says about its group. None of it is verified.
type Log struct {
	Closings []*message.Closing // oldest first
	Records  [][]byte           // of its host, oldest first
}

// Point is a checkpoint that a quorum has certified, or with which an epoch begins.
type Point struct {
	message.Checkpoint
	Epoch     *directory.Epoch
	Forgeable bool // its signers are not trusted
}

// recentEpochs is how many epochs are read. A survivor that lags by more has missed
// checkpoints of each, so nothing leads from its state to the newest.
const recentEpochs = 4

// hostRecords is the lowest first byte of a host's own records, apart from its flush mark, 0.
// A replica's verdict on divergence is in that range too, and proves nothing here.
const hostRecords = 0xf0

// Logs is the logs of several replicas, read under the epochs that signatures prove.
type Logs struct {
	epochs    []*epoch // at most recentEpochs, oldest first
	points    []Point  // newest first
	malformed []bool   // by log
	outdated  bool
	newest    *placement.Configuration // the recorded members if the logs are outdated, otherwise those of the last epoch
	fork      *Fork
}

type epoch struct {
	*directory.Epoch
	logs []*pbft.Restore
}

// Read verifies logs, given the group's first epoch. recorded is the group's row in a certified
// directory, which exposes chains that retired keys have forged. It may be nil.
func Read(first *directory.Epoch, recorded *directory.Group, logs []Log, v auth.Verifier) *Logs {
	var members *placement.Configuration
	if recorded != nil {
		members = recorded.Seats.Members
	}
	longest, fork := chooseChain(first, members, logs, v)
	last := longest[len(longest)-1]
	l := &Logs{malformed: make([]bool, len(logs)), outdated: recorded != nil && !recorded.Precedes(last), newest: last.Members, fork: fork}
	if l.outdated {
		l.newest = members
	}
	for at := max(0, len(longest)-recentEpochs); at < len(longest); at++ {
		e := &epoch{Epoch: longest[at]}
		l.epochs = append(l.epochs, e)
		for i, log := range logs {
			l.malformed[i] = !l.restore(e, log.Records, v) || l.malformed[i]
		}
		if e.Config.Base.Seq > 0 { // the members of the epoch before have signed it
			l.points = append(l.points, Point{e.Config.Base, e.Epoch, at > 0 && !l.Trusts(longest[at-1].Members)})
		}
	}
	l.points = newestFirst(l.points)
	return l
}

// newestFirst sorts points, and keeps one for each slot. It drops those that an epoch has certified at or after a
// point of a later epoch. Of those with the same epoch and slot, it keeps the first.
func newestFirst(points []Point) (kept []Point) {
	slices.SortStableFunc(points, func(a, b Point) int {
		return cmp.Or(cmp.Compare(b.Epoch.Config.Epoch, a.Epoch.Config.Epoch), cmp.Compare(b.Seq, a.Seq))
	})
	for _, p := range points {
		if len(kept) == 0 || p.Seq < kept[len(kept)-1].Seq {
			kept = append(kept, p)
		}
	}
	return kept
}

// restore adds a log to an epoch, as far as it is well-formed, and reports whether all of it is.
func (l *Logs) restore(e *epoch, records [][]byte, v auth.Verifier) bool {
	log := &pbft.Restore{Config: e.Config}
	e.logs = append(e.logs, log)
	for _, record := range records {
		if len(record) == 0 || record[0] == 0 || record[0] >= hostRecords {
			continue
		}
		before := log.Stable()
		if log.Record(record) != nil {
			e.logs[len(e.logs)-1] = &pbft.Restore{Config: e.Config} // a half-read certificate must not be used
			return false
		}
		if s := log.Stable(); s != before && s != nil {
			if _, err := e.Config.Certified(s.Encode(), v); err != nil {
				return false
			}
			l.points = append(l.points, Point{s.Checkpoint, e.Epoch, !l.Trusts(e.Members)})
		}
	}
	return true
}

// Points returns the certified checkpoints, newest first.
func (l *Logs) Points() []Point { return l.points }

// Start returns the empty state, if the group began with it and the logs may lead on from there.
func (l *Logs) Start() (_ Point, ok bool) {
	first := l.epochs[0].Epoch
	return Point{Epoch: first}, first.Config.Base.Seq == 0
}

// Last returns the newest epoch.
func (l *Logs) Last() *directory.Epoch { return l.epochs[len(l.epochs)-1].Epoch }

// Outdated reports whether the directory records members that the logs do not lead to.
func (l *Logs) Outdated() bool { return l.outdated }

// Fork returns two logs of which one is forged, or nil. After a fork, the other results may be the forger's.
func (l *Logs) Fork() *Fork { return l.fork }

// Newest returns the last members that the logs or the directory know.
func (l *Logs) Newest() *placement.Configuration { return l.newest }

// Trusts reports whether some members are the Newest or those just before them, so that retired keys cannot
// sign as their quorum.
func (l *Logs) Trusts(members *placement.Configuration) bool {
	digest := members.Digest()
	return digest == l.newest.Digest() || digest == l.newest.Previous
}

// Proves reports whether trusted signatures cover the state that Continue has reached from a point.
func (l *Logs) Proves(from Point, reached *host.Remains) bool {
	epoch, members := reached.Epoch()
	// To enter the newest epoch, Continue has compared the state with a closing that trusted members have signed.
	passedTrustedClosing := epoch > from.Epoch.Config.Epoch && members.Digest() == l.newest.Digest()
	addedOnlyTrustedSlots := reached.Executed() == from.Seq || l.Trusts(from.Epoch.Members)
	return passedTrustedClosing || (!from.Forgeable && addedOnlyTrustedSlots)
}

// Ended reports whether a state is at or beyond the slot at which its epoch is known to have been closed.
func (l *Logs) Ended(state *host.Remains) bool {
	epoch, _ := state.Epoch()
	last := l.Last().Config
	return epoch < last.Epoch && state.Executed() >= last.At(epoch+1).Base.Seq
}

// Malformed reports whether a log has a record that no correct replica writes.
func (l *Logs) Malformed(log int) bool { return l.malformed[log] }

// Ahead reports whether a log has records of an epoch after the Last.
func (l *Logs) Ahead(log Log) bool {
	return slices.ContainsFunc(log.Records, func(record []byte) bool {
		r := wire.NewReader(record)
		kind, _, epoch := r.U8(), r.U64(), r.U64()
		return kind != 0 && kind < hostRecords && epoch > l.Last().Config.Epoch
	})
}

// Known returns the highest slot that any log speaks of, with or without proof. Only
// the last epoch counts: what an earlier one has prepared beyond its closing slot was never executed.
func (l *Logs) Known() (known message.Seq) {
	for _, log := range l.epochs[len(l.epochs)-1].logs {
		known = max(known, log.Known())
	}
	return known
}

// Reach brings one replica to the newest point that its own log leads to. open starts from the
// replica's rows as they were, and does what host.OpenAt does. The rows are not verified.
func (l *Logs) Reach(open func(slot message.Seq) (*host.Remains, error)) (Point, error) {
	reach := ^message.Seq(0)
	for _, p := range l.points {
		if p.Seq > reach {
			continue
		}
		r, err := open(p.Seq)
		if err != nil {
			return Point{}, err
		}
		if reach = r.Executed(); reach == p.Seq {
			return p, nil
		} else if reach > p.Seq {
			break
		}
	}
	return Point{}, host.ErrNoState
}

// Continue executes every slot above a point that the logs prove. o.Store has the verified
// state of that point; Continue sets the epoch of o. The caller closes the result.
func (l *Logs) Continue(from Point, o host.Options) (r *host.Remains, err error) {
	for _, e := range l.epochs[from.Epoch.Config.Epoch-l.epochs[0].Config.Epoch:] {
		if r != nil {
			epoch, signers := r.Epoch()
			closed := r.Over() && r.Executed() == e.Config.Base.Seq
			if mayBeForged := !closed && l.Ended(r) && !l.Trusts(signers); mayBeForged {
				return r, fmt.Errorf("the logs' slots contradict the end of epoch %d, so one of the logs is outdated, or was forged with retired node keys; "+
					"leave out the nodes that stopped in that epoch, or else each node in turn", epoch)
			}
			if !closed {
				break
			}
			r.Close() // Open compares the state with the closing's root
		}
		o.Config, o.First = e.Config, e.Members
		if r, err = Open(o); err == nil {
			err = r.Continue(e.logs)
		}
		if err != nil {
			break
		}
	}
	return r, err
}

// Open opens a store that needs no log.
func Open(o host.Options) (*host.Remains, error) {
	return host.OpenRemains(o, host.Recovery{Next: 1, Boot: 1, Records: func(func([]byte) error) error { return nil }})
}
