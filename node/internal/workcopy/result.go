package workcopy

import (
	"cmp"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// Salvaged is the result of a backup, a restore or a recovery. Package node repeats the
// fields of this package's exported types in its documentation.
type Salvaged struct {
	Genesis   *client.Genesis          // of their cluster
	Members   *placement.Configuration // that it had last
	Survivors []*Survivor              // as the folders were given
	Newest    *Survivor                // from whose state it goes on
	State     message.Checkpoint       // with the slots that the others prove above it
	Over      bool                     // members from which none of the folders has a state came after Members
	Created   *client.Genesis          // of the cluster that Recover or Restore created, if any
	Installed []string                 // the directories that got that genesis, relative to NewCluster.Dir
	KeptKeys  int                      // client keys of the old cluster that Created admits
	Threshold int                      // of operators that must approve a new cluster
	Groups    []GroupState             // ascending from group 0; those that own nothing are left out
	Bump      machine.Bump             // what Recover or Restore did to the revisions of that state, for the new cluster

	// AccessNotes are sentences about the keys that a new cluster leaves out, and those that may return in it.
	AccessNotes []string
	// PlacementNotes are sentences about the nodes that it leaves out, and the labels and restrictions that it lacks.
	PlacementNotes []string
	// TableNotes are sentences about what a restore changes in DynamoDB's tables, such as turning off their TTL.
	TableNotes []string
	// MigrationNotes are sentences about what else differs after NewCluster.Migrate.
	MigrationNotes []string
	// FormerAddresses are those that nodes of the old cluster have had, ascending. They are set with Created.
	FormerAddresses []string

	Unrecorded error // why the cluster has no record of this online backup, which is complete all the same
	Encrypted  bool  // the backup is

	// Contents is nil unless NewCluster.ListContents has asked for it.
	Contents *Contents

	// PartialTransactions says that an online backup or a lossy recovery may hold a transaction in only some of its keyspaces.
	PartialTransactions bool
	// Restoring lists the keyspaces and homes of tables that a backup lacks because their restore was unfinished, ascending.
	Restoring []string
	// AtRisk names the known keyspaces in which such a recovery may have lost a transaction's part, ascending.
	AtRisk []string
	// InDoubt lists the surviving records of unfinished transactions that involve the groups of those.
	InDoubt []control.OpenTransaction

	// Lossy lists the groups other than group 0 that may lack acknowledged writes, ascending.
	Lossy []uint64
	// Unproven lists the groups whose state has no certificate of recent members and at most f witnesses, ascending.
	Unproven []uint64
	// LostItems are sentences that name items which no store has intact, and for lack of which a newer state is lost.
	LostItems []string
	// LostData is what NewCluster.AcceptDamage has given up, by group and keyspace.
	LostData []loss.Item
	// Chosen lists the groups to which NewCluster.StateOf has applied, ascending.
	Chosen []Choice

	protocol int
	state    *State // for Give
}

// Survivor is what the folder of a node holds that was stopped for good.
type Survivor struct {
	Dir      string
	Node     int
	Epoch    uint64
	Executed message.Seq // whose state it has; 0: none
	Known    message.Seq // highest slot that its log speaks of
	Replaced bool        // another node has its place in Salvaged.Members
	Damaged  bool        // its log is, and may have told of more

	Convicted bool // it has lied, so only what others have signed in its log counts
	EmptyLog  bool // it may be a copy from before the node's first start, and so rules out no vote
}

// Choice names the node from whose state a group continues, because its replicas' states differ.
type Choice struct {
	Group uint64 `json:"group"`
	Node  int    `json:"node"`
}

// GroupState is the state of one group in a backup or a recovery.
type GroupState struct {
	Group uint64
	State message.Checkpoint
}

// Inspect describes the state that a source yields.
func Inspect(from Source, work string) (*Salvaged, error) {
	s, err := from(work)
	if err != nil {
		return nil, err
	}
	return s.Result(), nil
}

// Result describes the state of a cluster as it is now. A writer may bump it later.
func (s *State) Result() *Salvaged {
	r := &Salvaged{Genesis: s.Genesis, Members: s.Members, Survivors: s.Survivors, Newest: s.Newest, State: cmp.Or(s.Merged, s.Parts[0].State),
		Over: s.Over, PartialTransactions: s.Partial, Restoring: s.Restoring, Lossy: s.Lossy, Unproven: s.Unproven, Threshold: s.Directory.Head.Threshold, protocol: s.Protocol, state: s}
	r.AtRisk, r.InDoubt, r.Encrypted, r.LostItems = s.AtRisk, s.InDoubt, s.Encrypted, s.LostItems
	r.LostData, r.Chosen = s.LostData, s.Chosen
	for _, p := range s.Parts {
		r.Groups = append(r.Groups, p.GroupState)
	}
	return r
}

// Protocol returns the protocol version of the recovered state. That of Created is never older.
func (s *Salvaged) Protocol() int { return s.protocol }

// Known is the highest slot that any survivor speaks of. If the state is of an
// earlier one, what was ordered between them is lost.
func (s *Salvaged) Known() (known message.Seq) {
	for _, x := range s.Survivors {
		known = max(known, x.Known)
	}
	return known
}

// Intact counts the survivors that are still members, are not convicted, and have a log that is neither damaged nor empty.
// Only they can know the last acknowledged writes.
func (s *Salvaged) Intact() (count int) {
	for _, x := range s.Survivors {
		if !x.Replaced && !x.Damaged && !x.Convicted && !x.EmptyLog {
			count++
		}
	}
	return count
}

// Complete reports whether a state from Recover or Salvage holds every
// acknowledged write, provided that no survivor was faulty.
func (s *Salvaged) Complete() bool {
	covered := salvage.Coverage{Members: quorum.Size(len(s.Members.Nodes)), Intact: s.Intact(), Known: s.Known(), Executed: s.State.Seq, Outdated: s.Over}
	return covered.Complete() && len(s.Lossy) == 0 && len(s.LostData) == 0 && len(s.Chosen) == 0
}

// Give puts the state into the folder of a node of the new cluster, made by
// Create. A backup of several groups needs Restore.
func (s *Salvaged) Give(dir string) error {
	if len(s.Groups) > 1 {
		return advice.Refuse("use node.Restore", "the backup has %d groups", len(s.Groups))
	}
	if err := s.state.Stamp(dir); err != nil {
		return err
	}
	return datadir.CopyStore(filepath.Join(dir, datadir.RowsDir), s.state.Parts[0].Store.Path())
}
