package recovery

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

// unsound reports whether an error says that a replica's own data is corrupt, false or behind.
func unsound(err error) bool {
	return slices.ContainsFunc([]error{host.ErrNoState, host.ErrRowsLost, host.ErrRootMismatch, storage.ErrDamaged, engine.ErrMismatch, pbft.ErrUncertified, errPanic},
		func(cause error) bool { return errors.Is(err, cause) })
}

// readLogs returns what signatures prove in the logs of one group's replicas.
func readLogs(replicas []*replica) *salvage.Logs {
	var claims []salvage.Log
	for _, r := range replicas {
		claims = append(claims, salvage.Log{Closings: r.closings, Records: r.records})
	}
	first := replicas[0].store
	return salvage.Read(first.FirstEpoch(), first.Group, claims, auth.Ed25519{})
}

// vouchedFor returns a replica with the newest one's state and sound rows, if f+1 replicas have
// that state, or all that were given. Otherwise it returns nil. f is that of the certified members,
// because a liar's log may name fewer. proven is false if only the word of f supports the state.
func vouchedFor(newest *replica, replicas []*replica, logs *salvage.Logs) (_ *replica, proven bool) {
	_, members := newest.store.Remains.Epoch()
	equal := slices.DeleteFunc(slices.Clone(replicas), func(r *replica) bool {
		_, others := r.store.Remains.Epoch()
		return r.report.Executed != newest.report.Executed || r.root != newest.root || others.Digest() != members.Digest()
	})
	weak := logs.Last().Config.Size().Weak()
	if len(equal) < min(len(replicas), weak) {
		return nil, false
	}
	certified := slices.ContainsFunc(logs.Points(), func(p salvage.Point) bool { return p.Seq == newest.report.Executed && p.Root == newest.root })
	if at := slices.IndexFunc(equal, func(r *replica) bool { return contained(r.store.Remains.Check) == nil }); at >= 0 {
		return equal[at], len(equal) >= weak || certified || newest.report.Executed == 0
	}
	return nil, false
}

// certify continues the newest certified state that a replica has with the slots that
// certificates prove, and returns that replica. What the replicas merely claim to have
// executed has no part in it.
func certify(replicas []*replica, logs *salvage.Logs) (*replica, error) {
	reachable := func(r *replica) pbft.Seq {
		if at := slices.IndexFunc(logs.Points(), func(p salvage.Point) bool { return p.Seq <= r.report.Executed }); at >= 0 {
			return logs.Points()[at].Seq
		}
		return 0
	}
	var refuted []string
	for _, r := range slices.SortedStableFunc(slices.Values(replicas), func(a, b *replica) int { return cmp.Compare(reachable(b), reachable(a)) }) {
		if reachable(r) == 0 {
			break
		}
		var p salvage.Point
		err := r.verified(func() (err error) {
			if p, err = r.store.Reach(logs, r.records, false); err == nil {
				err = r.store.SealCertified(p.Checkpoint, leaveOut)
			}
			return err
		})
		if err == nil {
			return r, r.continueFrom(logs, p)
		} else if !unsound(err) {
			return nil, err
		}
		refuted = append(refuted, r.report.Dir)
	}
	start, fromNothing := logs.Start()
	if r := replicas[0]; fromNothing {
		if err := r.store.StartOver(true); err != nil {
			return nil, err
		}
		if err := r.continueFrom(logs, start); err != nil || r.store.Remains.Executed() > 0 || refuted == nil {
			return r, err
		}
	}
	if refuted == nil {
		return nil, host.ErrNoState
	}
	return nil, advice.Refuse("give the directories of other nodes, or restore a backup", "the rows in %s differ from what a quorum has certified", strings.Join(refuted, " and "))
}

// verified runs a replay whose result is compared with a certificate, whatever the machine.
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
