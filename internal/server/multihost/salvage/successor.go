package salvage

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// Successor is the first state of a group that replaces a lost one. The states that it is taken
// from must stay open until Write returns.
type Successor struct {
	*group.Base
	Restored directory.Ranges // those that come from a backup
	Lossy    bool             // acknowledged writes may be missing
}

// NewSuccessor takes what the lost group's own state has.
func NewSuccessor(d *directory.Snapshot, lost *directory.Group, own Recovered) *Successor {
	base, outdated := group.NewBase(lost, nil, nil), false
	if own.Usable() {
		s := own.Remains.Plane().State()
		base, outdated = group.NewBase(lost, s, own.Remains.Plane().Env()), s != nil && outdatedByTarget(d, lost, s.Status)
	}
	return &Successor{Base: base, Lossy: own.Lossy(lost) || len(base.Missing) > 0 || outdated}
}

// outdatedByTarget reports whether a group had sealed a move whose target may have served, and has been rebuilt without
// those writes.
func outdatedByTarget(d *directory.Snapshot, source *directory.Group, status directory.Status) bool {
	m := source.Orders.Move
	sealed := status.Move == m.Number && status.Phase == directory.Sealed
	target := d.Group(m.Target)
	return sealed && m.Stage == directory.Cancelled && target != nil && target.LostFrom != 0
}

// Lacks reports whether any of these ranges is still missing.
func (s *Successor) Lacks(ranges directory.Ranges) bool {
	return !slices.Equal(s.Missing.Without(ranges), s.Missing)
}

// Restore takes the missing ranges that one group of a backup has.
func (s *Successor) Restore(saved *host.Remains) {
	s.Restored = s.Restored.Union(s.Take(saved.Plane().State(), saved.Plane().Env()))
}

// Attestation describes the state, without its root and its fences.
func (s *Successor) Attestation() *directory.Attestation {
	return &directory.Attestation{Ranges: s.Ranges, Empty: s.Missing, Opened: s.Opened, Lossy: s.Lossy}
}

// LoginEnder is a machine with logins, such as the key-value machine. A state that may lack
// writes may also lack the end of any login, so all of them end.
type LoginEnder interface{ EndLogins(machine.Rows) }

// LeaseRestarter is a machine with leases, such as the key-value machine. They start their TTL again after a recovery.
type LeaseRestarter interface{ RestartLeases(machine.Rows) }

// Output says where and how a Successor is written.
type Output struct {
	Directory *directory.Snapshot
	Store     Store         // empty
	Remains   *host.Remains // open on Store, as the new group
	Sources   []host.Store  // under the states that were taken

	Logins LoginEnder     // nil keeps them even after a loss
	Leases LeaseRestarter // nil if there are none
	Bumper machine.Bumper // nil keeps the revisions
	Bump   machine.Bump

	Edit func(host.Plane) error // unless nil, it makes the first change to the rows that were taken
}

// Write stores the state durably, and returns its checkpoint.
func (s *Successor) Write(o Output) (state message.Checkpoint, err error) {
	err = o.Remains.Plane().Fill(s.Base, o.Directory.Policy, s.Lossy)
	for _, source := range o.Sources {
		err = cmp.Or(err, source.Err()) // a failed read ends a scan silently
	}
	if err == nil && o.Edit != nil {
		err = o.Edit(o.Remains.Plane())
	}
	if err == nil && s.Lossy && o.Logins != nil {
		err = o.Remains.Plane().EditKeyspaces(o.Logins.EndLogins)
	}
	if err == nil && o.Leases != nil {
		err = o.Remains.Plane().EditKeyspaces(o.Leases.RestartLeases)
	}
	if err == nil && o.Bumper != nil && o.Bump != (machine.Bump{}) {
		err = o.Remains.Plane().Bump(o.Bumper, o.Bump, o.Directory.Protocol())
	}
	if err == nil {
		state, err = o.Remains.Seal()
	}
	if err == nil {
		_, err = o.Store.Flush()
	}
	return state, err
}
