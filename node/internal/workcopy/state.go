package workcopy

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// A Source yields a verified state. It makes its working copies in the empty directory
// work, which must outlive the state, and leaves them closed.
type Source func(work string) (*State, error)

// State is the verified state of a cluster, or of one group, in working copies of its stores.
type State struct {
	Genesis   *client.Genesis
	Members   *placement.Configuration // that the first of parts had last
	Directory *directory.Snapshot      // in group 0's state; nil without that group
	Protocol  int
	Parts     []Part           // ascending by group
	Proof     Proof            // nil unless quorums have certified all parts
	Signers   *directory.Epoch // that have certified group 0; set with Proof
	Restoring []string         // see Salvaged
	Complete  bool             // no write that the cluster has acknowledged is missing

	MachineVersion int // the highest of the parts

	// Where it came from, which only the result tells. See Salvaged.
	Survivors []*Survivor
	Newest    *Survivor
	Over      bool
	Partial   bool
	Lossy     []uint64
	AtRisk    []string
	InDoubt   []control.OpenTransaction
	Unproven  []uint64
	LostItems []string
	LostData  []loss.Item
	Chosen    []Choice
	Empty     []uint64           // the groups in which ranges start without their data
	Merged    message.Checkpoint // of group 0 before its part was rebuilt; zero if it was not

	OnlyDamaged bool // a group's newest saved state was in no intact store, so its nodes may not get it back themselves
	HasAllSlots bool // the survivors' logs have every acknowledged write, so only LostData keeps it from being Complete
	Encrypted   bool // its backup is
}

// Proof shows to whoever knows the genesis that quorums have certified a State.
type Proof interface {
	// Write adds the proof and the name of the machine to a directory that has the stores.
	Write(dir string, check *datadir.MachineCheck) error
}

// Part is the state of one group.
type Part struct {
	GroupState
	Ranges directory.Ranges // that it owns; nil if the source cannot tell
	Store  *Store
}

// Part returns the state of a group, which is zero if there is none.
func (s *State) Part(group uint64) Part {
	if at := slices.IndexFunc(s.Parts, func(p Part) bool { return p.Group == group }); at >= 0 {
		return s.Parts[at]
	}
	return Part{}
}

// ReadDirectory takes the directory from group 0's state. Under protocol 1 it follows from the genesis.
func (s *State) ReadDirectory(r *host.Remains) error {
	if state := r.Plane().State(); state != nil {
		s.Directory = state.Directory(r.Plane().Env())
	} else if first, err := files.FirstDirectory(s.Genesis, nil); err != nil {
		return err
	} else {
		s.Directory = first.Snapshot
	}
	s.NoteVersions(r)
	return nil
}

// NoteVersions adds those of one group's state. An upgrade may have reached only some groups.
func (s *State) NoteVersions(r *host.Remains) {
	s.Protocol, s.MachineVersion = max(s.Protocol, r.Protocol()), max(s.MachineVersion, r.MachineVersion())
}

// NoteRestores adds the unfinished restores of one group's state.
func (s *State) NoteRestores(r *host.Remains) {
	for _, name := range r.Plane().Restoring() {
		if home, inTable := shard.HomeOf(name); inTable {
			name = home
		}
		if at, found := slices.BinarySearch(s.Restoring, name); !found {
			s.Restoring = slices.Insert(s.Restoring, at, name)
		}
	}
}

// TakeWhole accepts the only part, whose store is open, as the state of the whole cluster,
// if it is. Otherwise next is the operator's next step.
func (s *State) TakeWhole(next string) error {
	p := &s.Parts[0]
	if err := s.ReadDirectory(p.Store.Remains); err != nil {
		return err
	}
	p.Ranges = directory.Everything()
	return RequireOneGroup(s.Directory, p.Store.Origin, next)
}

// RequireOneGroup refuses a cluster of several groups, with next as the operator's next step.
func RequireOneGroup(s *directory.Snapshot, dir, next string) error {
	if len(s.LiveGroups()) > 1 {
		return advice.Refuse(next, "%s belongs to a cluster of several groups, and holds only a part of it", dir)
	}
	return nil
}

// Stamp records in a node's directory which builds and which machine may open the state.
func (s *State) Stamp(dir string) error {
	if err := files.RaiseLayout(dir); err != nil {
		return err
	}
	return errors.Join(s.MachineCheck().WriteOwner(dir), files.Require(dir, datadir.ThisBuild(s.Protocol)))
}

// MachineCheck tells which machine the state belongs to, and which one the caller has named.
func (s *State) MachineCheck() *datadir.MachineCheck { return s.Parts[0].Store.Check }

// Oldest returns the earliest agreed time of the groups' states.
func (s *State) Oldest() int64 {
	oldest := s.Parts[0].State.Time
	for _, p := range s.Parts {
		oldest = min(oldest, p.State.Time)
	}
	return oldest
}
