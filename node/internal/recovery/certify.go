package recovery

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

// firstEpoch returns that of an open store's group.
func (x *store) firstEpoch() *directory.Epoch {
	return &directory.Epoch{Config: x.options.Config, Members: x.options.First}
}

// openOrReset opens the rows, and empties them if they are corrupt: the log may prove what others lack.
func (x *store) openOrReset() error {
	err := x.openRows()
	if errors.Is(err, storage.ErrDamaged) {
		if err = os.RemoveAll(x.path()); err == nil {
			err = x.openRows()
		}
	}
	return err
}

// startOver replaces the working copy by a new one, or by an empty store, and opens its rows.
func (x *store) startOver(empty bool) error {
	x.release()
	if err := os.RemoveAll(x.path()); err != nil {
		return err
	}
	if !empty {
		if err := x.copyRows(); err != nil {
			return err
		}
	}
	return x.openOrReset()
}

// reach brings the store to the newest certified checkpoint that its records lead to. fresh
// says that its rows are open, and still as they were copied.
func (x *store) reach(logs *salvage.Logs, records datadir.Records, fresh bool) (salvage.Point, error) {
	return logs.Reach(func(slot pbft.Seq) (_ *host.Remains, err error) {
		if !fresh {
			err = x.startOver(false)
		}
		if fresh = false; err == nil {
			x.remains, err = host.OpenAt(x.options, replayOf(records), slot)
		}
		return x.remains, err
	})
}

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
	return salvage.Read(first.firstEpoch(), first.group, claims, auth.Ed25519{})
}

// vouchedFor returns a replica with the newest one's state and sound rows, if f+1 replicas have
// that state, or all that were given. Otherwise it returns nil. f is that of the certified members,
// because a liar's log may name fewer. proven is false if only the word of f supports the state.
func vouchedFor(newest *replica, replicas []*replica, logs *salvage.Logs) (_ *replica, proven bool) {
	_, members := newest.store.remains.Epoch()
	equal := slices.DeleteFunc(slices.Clone(replicas), func(r *replica) bool {
		_, others := r.store.remains.Epoch()
		return r.report.Executed != newest.report.Executed || r.root != newest.root || others.Digest() != members.Digest()
	})
	weak := logs.Last().Config.Size().Weak()
	if len(equal) < min(len(replicas), weak) {
		return nil, false
	}
	certified := slices.ContainsFunc(logs.Points(), func(p salvage.Point) bool { return p.Seq == newest.report.Executed && p.Root == newest.root })
	if at := slices.IndexFunc(equal, func(r *replica) bool { return contained(r.store.remains.Check) == nil }); at >= 0 {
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
			if p, err = r.store.reach(logs, r.records, false); err == nil {
				err = r.store.sealCertified(p.Checkpoint, leaveOut)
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
		if err := r.store.startOver(true); err != nil {
			return nil, err
		}
		if err := r.continueFrom(logs, start); err != nil || r.store.remains.Executed() > 0 || refuted == nil {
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
	if refusal := r.store.check.Refusal(); unsound(err) && refusal != nil {
		return refusal
	}
	return err
}

func (r *replica) continueFrom(logs *salvage.Logs, p salvage.Point) error {
	x := r.store
	if x.remains != nil {
		x.remains.Close()
	}
	return r.execute(func() (err error) {
		x.remains, err = logs.Continue(p, x.options)
		return err
	})
}
