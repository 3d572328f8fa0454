package recovery

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// This file chooses the state from which a group is recovered, given the data directories of stopped nodes.
//
// Some of those nodes may have been Byzantine, and a disk may be corrupt. If recovery simply took the replica
// that claims to have executed the most, one liar could put invented data into the new cluster. So choose
// tries two ways:
//
//  1. vouchedFor accepts the newest state if f+1 of the replicas have it, so that a correct one is among them,
//     and the rows of one pass their check. If fewer than f+1 directories were given, it accepts a state that
//     all of them have. It reports that as unproven, unless a certificate covers it or no slot has executed.
//     A replica that is convicted of lying never counts as having a state.
//  2. Otherwise certify ignores what the replicas claim. It replays a replica to the newest checkpoint that a
//     quorum has signed, and compares its rows with that checkpoint's root. If they differ, or another replica may
//     reach a newer checkpoint, it tries the next one, and in the end the empty state, if the logs begin there. It
//     then executes the later slots for which the logs have certificates.
//
// Either way, a state is also reported as unproven if it rests on signatures that salvage.Logs does not trust,
// because retired keys, which are those of former members, could have made them.
//
// For example, the operator gives the directories of A and B, from a group of four (f = 1) whose last certified
// checkpoint is at slot 1,000. If both have the same state at slot 1,005, that is used. If B alone claims slot
// 1,010, recovery starts from the checkpoint, and goes only as far as certificates lead. If the operator gives
// only B, its state is used, but reported as unproven.

// unsound reports whether an error says that a replica's own data is corrupt, false or behind.
func unsound(err error) bool {
	return slices.ContainsFunc([]error{host.ErrNoState, host.ErrRowsLost, host.ErrRootMismatch, storage.ErrDamaged, engine.ErrMismatch, message.ErrUncertified, errPanic},
		func(cause error) bool { return errors.Is(err, cause) })
}

// readLogs returns what signatures prove in the logs of one group's replicas. recorded is that group's row.
func readLogs(recorded *directory.Group, replicas []*replica) (*salvage.Logs, error) {
	var claims []salvage.Log
	var dirs []string
	for _, r := range replicas {
		claims, dirs = append(claims, salvage.Log{Closings: r.closings, Records: r.records}), append(dirs, r.report.Dir)
	}
	logs := salvage.Read(replicas[0].store.FirstEpoch(), recorded, claims, auth.Ed25519{})
	return logs, refuseFork(logs, recorded.ID, dirs)
}

// refuseFork returns an error if the logs have a fork. dirs has the directory of each log.
func refuseFork(logs *salvage.Logs, group uint64, dirs []string) error {
	f := logs.Fork()
	if f == nil {
		return nil
	}
	return advice.Refuse("find out which one, and leave it out", "%s and %s disagree about the end of epoch %d of group %d: one of them was forged with retired node keys",
		dirs[f.Logs[0]], dirs[f.Logs[1]], f.Epoch, group)
}

// choose returns the replica from which the group continues, after executing on it the later slots that the logs
// have certificates for. If proven is false, up to f liars could have made up that state.
func choose(newest *replica, replicas []*replica, logs *salvage.Logs) (_ *replica, proven bool, _ error) {
	r, proven := vouchedFor(newest, replicas, logs)
	if r == nil {
		r, from, err := certify(replicas, logs)
		return r, err == nil && logs.Proves(from, r.store.Remains), err
	}
	state := r.store.Remains
	err := r.complete(replicas)
	_, signers := state.Epoch() // of the added slots, if the replica's own log is right about them
	addedOnlyTrustedSlots := state.Executed() == r.report.Executed || logs.Trusts(signers)
	return r, proven && addedOnlyTrustedSlots, err
}

// vouchedFor returns a replica that has the same state as newest and whose rows pass their check, provided that
// f+1 replicas have that state, or all that were given. Otherwise it returns nil. It takes f from the
// membership that signatures prove, because a liar's log may name a smaller group.
//
// proven is true if f+1 replicas have the state, if a trusted certificate covers it, or if no slot has executed.
// Otherwise the replicas that have it could all be liars, so the caller reports the group as unproven.
func vouchedFor(newest *replica, replicas []*replica, logs *salvage.Logs) (_ *replica, proven bool) {
	_, members := newest.store.Remains.Epoch()
	equal := slices.DeleteFunc(slices.Clone(replicas), func(r *replica) bool {
		_, others := r.store.Remains.Epoch()
		return r.report.Convicted || r.report.Executed != newest.report.Executed || r.root != newest.root || others.Digest() != members.Digest()
	})
	weak := logs.Last().Config.Size().Weak()
	if len(equal) < min(len(replicas), weak) {
		return nil, false
	}
	certified := slices.ContainsFunc(logs.Points(), func(p salvage.Point) bool {
		return p.Seq == newest.report.Executed && p.Root == newest.root && !p.Forgeable
	})
	witnesses := max(weak, quorum.Size(len(logs.Newest().Nodes)).Weak()) // an outdated chain may be forged, and name a smaller group
	// A state cannot be a lie if a correct replica has it, if a quorum has signed it, or if no slot has executed.
	cannotBeForged := len(equal) >= witnesses || certified || newest.report.Executed == 0
	if at := slices.IndexFunc(equal, func(r *replica) bool { return contained(r.store.Remains.Check) == nil }); at >= 0 {
		return equal[at], cannotBeForged
	}
	return nil, false
}

// certify finds the replica that can reach the newest certified checkpoint with matching rows, executes on it
// the later slots that certificates prove, and returns it with that checkpoint. What the replicas merely claim to
// have executed does not enter the state.
func certify(replicas []*replica, logs *salvage.Logs) (*replica, salvage.Point, error) {
	reachable := func(r *replica) message.Seq {
		if at := slices.IndexFunc(logs.Points(), func(p salvage.Point) bool { return p.Seq <= r.report.Executed }); at >= 0 {
			return logs.Points()[at].Seq
		}
		return 0
	}
	var refuted []string
	var best *replica
	var reached salvage.Point // by best
	for _, r := range slices.SortedStableFunc(slices.Values(replicas), func(a, b *replica) int { return cmp.Compare(reachable(b), reachable(a)) }) {
		if reachable(r) <= reached.Seq { // not just the first that succeeds: a liar may reach less than it claims
			break
		}
		var p salvage.Point
		err := r.verified(func() (err error) {
			if p, err = r.store.Reach(logs, r.records, false); err == nil {
				err = r.store.SealCertified(p.Checkpoint, leaveOut)
			}
			return err
		})
		switch {
		case unsound(err):
			refuted = append(refuted, r.report.Dir)
		case err != nil:
			return nil, p, err
		case p.Seq > reached.Seq:
			best, reached = r, p
		}
	}
	if best != nil {
		return best, reached, best.continueFrom(logs, reached)
	}
	start, fromNothing := logs.Start()
	if r := replicas[0]; fromNothing {
		if err := r.store.StartOver(true); err != nil {
			return nil, start, err
		}
		if err := r.continueFrom(logs, start); err != nil || r.store.Remains.Executed() > 0 || refuted == nil {
			return r, start, err
		}
	}
	if refuted == nil {
		return nil, start, host.ErrNoState
	}
	return nil, start, advice.Refuse("give the directories of other nodes, or restore a backup", "the rows in %s differ from what a quorum has certified", strings.Join(refuted, " and "))
}

// verified runs a replay whose result is compared with a certificate, so it is safe even if this program has
// the wrong state machine. If the data then looks bad and the directory belongs to another machine, it returns
// that as the cause.
func (r *replica) verified(replay func() error) error {
	err := contained(replay)
	if refusal := r.store.Check.Refusal(); unsound(err) && refusal != nil {
		return refusal
	}
	return err
}

func (r *replica) continueFrom(logs *salvage.Logs, p salvage.Point) error {
	x := r.store
	if x.Remains != nil {
		x.Remains.Close()
	}
	return r.execute(func() (err error) {
		x.Remains, err = logs.Continue(p, x.Options)
		return err
	})
}
