package recovery

import (
	"cmp"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/quorum"
)

// NewCluster describes the cluster that Recover or Restore creates. It has a new
// identity and new node and client keys, so it refuses the old cluster's nodes
// and clients. Its operators, threshold, settings and client rights are those of the
// recovered state.
type NewCluster struct {
	// Dir is the directory to create, laid out as by CreateCluster. Working
	// copies are kept next to it, or next to the source in a dry run without Dir.
	Dir string
	// DryRun only checks and reports the state.
	DryRun bool
	// Operator is the directory with an operator key of the old cluster.
	Operator string
	// Nodes gives the address and zone of each new node. Nil keeps the old ones.
	Nodes []client.GenesisNode
	// Revisions says how far they jump. With Proposals, it must be what it was with Propose.
	Revisions Revisions

	// Propose names a proposal file to create, for `tagma proposal sign`. It is required if
	// the threshold is above 1. Dir then gets only the new keys, and Operator is not used.
	Propose string
	// Parts are the public parts of the new nodes, for Propose. No key is generated then,
	// Dir is not created, and clients keep their keys.
	Parts []string
	// Proposals are the signed copies of that file. The genesis and the state are installed
	// in Dir, which is the one from Propose or a node's from `tagma keygen`.
	Proposals []string
}

// Recover builds a new cluster from the directories of the surviving nodes after
// permanent loss of quorum, as `tagma recover quorum` does. The nodes must be
// stopped; their directories are not changed. It replays their logs with m, and
// fails with ErrWrongMachine if m did not write them; see WriteBackup for a nil m.
// Check Complete on the result: acknowledged writes may be lost.
func Recover(m machine.Machine, survivors []string, to NewCluster) (*Salvaged, error) {
	if len(survivors) == 0 {
		return nil, errNoSurvivors
	}
	s := &Salvaged{machine: m}
	return s.unless(scratch.With(cmp.Or(to.Dir, survivors[0]), func(work string) error {
		if err := s.salvage(work, survivors); err != nil {
			return err
		}
		if n := quorum.Size(len(s.Members.Nodes)); s.Intact() >= n.Quorum() && !s.Over {
			return advice.Refuse("start them, and replace the others with `tagma node replace`",
				"%d of %d nodes survive, which is a quorum: the cluster needs no recovery", s.Intact(), n)
		}
		return s.create(to)
	}))
}

// WriteBackup creates the directory to with a backup of the stopped node in dir,
// as `tagma backup` does. It replays the log up to the newest stable checkpoint
// with m, and fails with ErrWrongMachine if m did not write it. The node's
// directory is not changed.
//
// A nil m is the key-value machine. It also accepts the directory of any machine
// without a name if there is nothing to replay, or if signed state roots confirm
// every replayed slot.
func WriteBackup(m machine.Machine, dir, to string) (*Salvaged, error) {
	s := &Salvaged{machine: m, certified: true}
	return s.unless(scratch.CreateDir(to, func(work string) error { return s.backup(dir, work) }))
}

// Restore verifies every row of a backup and builds a new cluster from it, as
// `tagma restore` does. It fails with ErrWrongMachine if the backup is not one of
// m. Restoring executes nothing, so a nil m accepts a backup of any machine; the
// new nodes still refuse to start with the wrong one.
func Restore(m machine.Machine, backup string, to NewCluster) (*Salvaged, error) {
	s := &Salvaged{machine: m}
	return s.unless(scratch.With(cmp.Or(to.Dir, backup), func(work string) error {
		if err := s.openBackup(backup, work); err != nil {
			return err
		}
		return s.create(to)
	}))
}

func orKeyValue(m machine.Machine) machine.Machine {
	if m == nil {
		return kv.Machine{}
	}
	return m
}

// unless returns s, or nil with err.
func (s *Salvaged) unless(err error) (*Salvaged, error) {
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Intact counts the survivors that are still members and have an undamaged log.
// Only they can know the last acknowledged writes.
func (s *Salvaged) Intact() (count int) {
	for _, x := range s.Survivors {
		if !x.Replaced && !x.Damaged {
			count++
		}
	}
	return count
}

// Complete reports whether a state from Recover or Salvage holds every
// acknowledged write, provided that no survivor was faulty.
func (s *Salvaged) Complete() bool {
	n := quorum.Size(len(s.Members.Nodes))
	return s.Intact() > int(n)-n.Quorum() && s.Known() <= s.State.Seq && !s.Over
}
