package node

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
	backups "github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/recovery"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// NewCluster describes the cluster that [Recover] or [Restore] creates. It has a new
// identity and new node keys, so it refuses the old cluster's nodes. Its operators,
// threshold, settings and clients are those of the recovered state. Clients keep their keys
// and follow to it. If writes may be lost, all logins end. The fields are:
//
//	Dir       string                // to create, laid out as by CreateCluster; working copies are kept next to it
//	DryRun    bool                  // only check and report the state
//	ListContents bool               // also report its keyspaces and tables, which reads it once more
//	Operator  string                // directory with an operator key of the old cluster; the revocations and members that it records apply
//	Rehearsal bool                  // no client follows to the new cluster
//	SpareKeys bool                  // each client also gets a new directory with a second key
//	Nodes     []client.GenesisNode  // address, zone and organisation of each new node; nil keeps the old ones. An old address keeps its labels and restrictions
//	Ineligible []string             // addresses of further new nodes that may not join group 0
//	Eligible  []string              // addresses of old hosts that were kept out of group 0, and may now join it
//	Pardoned  []string              // addresses of convicted hosts that may be nodes of the new cluster
//	Revisions Revisions             // how far they jump; the same with Propose and with Proposals
//	Migrate   bool                  // Recover takes a whole cluster, as `tagma migrate` does, and refuses to lose a write
//	NewOperator bool                // with Migrate, one new key replaces the operators; clients then need the new genesis
//	Progress  func(step string)     // unless nil, it is told of each step of Recover as it begins
//	Anchor    *client.TrustAnchor   // unless nil, Restore refuses a backup that was not taken after it
//	Identities []string             // files with the age keys for an encrypted backup
//	AcceptEmpty bool                // let Recover give up the keyspaces of which no survivor has a copy
//	AcceptDamage bool               // let Recover give up what is damaged in every store, and keep the rest
//	StateOf   []int                 // node IDs; Recover continues a group whose states differ from the first that is its member
//	AcceptOperators bool            // without a proposal, let a removed operator or a lower threshold return
//	Faulty    []int                 // old nodes that may still run during Recover, at most f of any group
//	Propose   string                // proposal file to create; Dir then gets only the new keys
//	Parts     []string              // public parts of the new nodes, for Propose; no key is generated
//	Proposals []string              // signed copies of that file, whose cluster is installed in Dir
//
// If the operators' threshold is above 1, call once with Propose, have them run
// `tagma proposal sign`, and call again with Proposals. Neither call needs an operator's key. With
// Parts, the first call does not create Dir, and SpareKeys has no effect. For the second,
// Dir is the one from the first call or a node's from `tagma keygen`. A dry run without Dir
// keeps its working copies next to the source.
type NewCluster = recovery.NewCluster

// GroupRecovery describes the recovery of a group that `tagma recover condemn` has
// stopped. The fields are:
//
//	Group       uint64
//	Survivors   []string   // directories of its remaining nodes, which may be running, or copies of their groups/ID
//	Destroyed   []int      // nodes whose keys in the group are gone for good
//	Backup      string     // optional backup that supplies what the survivors lack
//	Anchor      *client.TrustAnchor // unless nil, the backup must have been taken after it
//	Identities  []string   // files with the age keys for an encrypted backup
//	Nodes       []int      // the new members; nil chooses the survivors, and spreads the others over organisations and zones
//	Seeds       []string   // directories that get the state, besides those of survivors that are new members
//	AcceptLoss  bool       // allow a state that may lack acknowledged writes
//	AcceptEmpty bool       // allow parts of the hash space of which there is no copy
//	Revisions   Revisions  // how far those of the group's keyspaces jump
//	OnUnproven  func()     // unless nil, it is called if the survivors' state is used although they could have made it up
//	OnTableNote func(text string) // unless nil, it learns what changes in DynamoDB's tables that come from the backup
//	OnBump      func(b machine.Bump, warning string) // unless nil, it learns how the revisions jump, and whether a jump may be missing for lack of the machine
//
// The state goes into the subdirectory seeds of each such directory. At least one new
// member needs it.
type GroupRecovery = recovery.GroupRecovery

// Revisions says how a recovery keeps the revisions of lost writes from being used again,
// which would make a resumed watch miss events. With the zero value, every keyspace of a
// [machine.Bumper] jumps to [machine.BumpTarget] of the present time if writes may have
// been lost. The method Bump returns the resulting change. The fields are:
//
//	Keep          bool    // continue from the recovered revisions
//	BumpBy        uint64  // add this instead, whether or not writes were lost
//	BumpTo        uint64  // replaces the target that follows from the time, to repeat a recovery exactly
//	MarkCompacted bool    // also compact the history before the new revision
type Revisions = recovery.Revisions

// Salvaged is the result of a backup, a restore or a recovery. The fields are:
//
//	Genesis   *client.Genesis           // of the old cluster
//	Members   *placement.Configuration  // that its group 0 had last
//	Survivors []*Survivor               // in the order in which their directories were given
//	Newest    *Survivor                 // whose state was continued
//	State     message.Checkpoint           // of group 0
//	Groups    []GroupState              // ascending, without those that own nothing
//	Over      bool                      // members from which no survivor has a state came after Members
//	Lossy     []uint64                  // the groups other than group 0 that may lack acknowledged writes
//	Unproven  []uint64                  // the groups whose state has no certificate of recent members and at most f witnesses
//	Threshold int                       // of operators that must approve a new cluster
//	Created   *client.Genesis           // of the new cluster, if one was created
//	Installed []string                  // directories that got that genesis, relative to NewCluster.Dir
//	KeptKeys  int                       // client keys of the old cluster that Created admits
//	Bump      machine.Bump              // what was done to the revisions for the new cluster
//
//	AccessNotes []string // sentences about the keys that a new cluster leaves out, and those that may return
//	PlacementNotes []string // sentences about the nodes that it leaves out, and the labels and restrictions that it lacks
//	TableNotes []string // sentences about what a restore changes in DynamoDB's tables, such as turning off their TTL
//	MigrationNotes []string // sentences about what else differs after NewCluster.Migrate
//	FormerAddresses []string // that nodes of the old cluster have had, ascending; set with Created
//	LostItems   []string // sentences that name items which no store has intact, so that a newer state is lost
//	LostData    []LostData // what NewCluster.AcceptDamage has given up
//	Chosen      []struct{ Group uint64; Node int } // the groups to which NewCluster.StateOf has applied
//
//	Unrecorded error // why the cluster has no record of an online backup, which is complete all the same
//	Encrypted  bool  // the backup is
//
//	Contents *BackupContents // nil unless NewCluster.ListContents has asked for it
//
//	PartialTransactions bool // an online backup or a lossy recovery may hold a transaction in only some of its keyspaces
//
// After such a recovery, AtRisk names the keyspaces that may have lost a part, and InDoubt lists the
// unfinished transactions, each with the fields ID, Deadline, Keyspace, Awaited and Committed.
//
//	Restoring []string // keyspaces and tables that a backup lacks, because their restore was unfinished
//
// Its methods are:
//
//	Complete() bool         // the survivors had every acknowledged write, unless one was faulty
//	Intact() int            // survivors that are still members, are not convicted, and have a WAL that is neither damaged nor empty
//	Known() message.Seq        // highest slot that a survivor knows of; those above State are lost
//	Protocol() int          // protocol version of the state
//	Give(dir string) error  // copies a state from Salvage or OpenBackup into a directory from Create
type Salvaged = workcopy.Salvaged

// LostData is something that a recovery has given up, because it was damaged in every store. The fields are:
//
//	Group    uint64
//	Keyspace string    // empty if its name is lost too
//	Hash     [32]byte  // SHA-256 of that name; zero if the item belongs to no one keyspace
//	Kind     string    // "key", "range", "lease", "user", "role" or "other"
//	Key, End []byte    // the key, or the bounds of the range; an empty End is no bound
//	Name     string    // of the user or role, the lease's ID in hexadecimal, or a description
//	Kept     bool      // the key exists, but may have been changed or deleted since, or has lost its lease
type LostData = loss.Item

// Survivor describes what the directory of a stopped node holds. The fields are:
//
//	Dir      string
//	Node     int
//	Epoch    uint64
//	Executed message.Seq  // slot of its state; 0 if it has none
//	Known    message.Seq  // highest slot in its WAL
//	Replaced bool      // another node has its place in Salvaged.Members
//	Damaged  bool      // its WAL is corrupt, and may have had more
//	Convicted bool     // it has lied, so only what others have signed in its WAL counts
//	EmptyLog  bool     // its WAL has no record, as in a copy from before the node's first start
type Survivor = workcopy.Survivor

// GroupState is the state of one group in a backup or a recovery. Its fields are the
// group's ID, Group, and the [message.Checkpoint] State.
type GroupState = workcopy.GroupState

// BackupProgress says how far [BackupCluster] has come. The fields are:
//
//	Moves  int     // that must finish before the copying starts
//	Groups int     // to copy
//	Copied int     // groups so far; the copies are verified after the last
//	Bytes  uint64  // received so far
type BackupProgress = backups.Progress

// BackupCluster creates the directory to with a backup of a running cluster, as
// `tagma backup DIR` does. It works for any machine. The key
// in o must have the backup right, or be an operator's while the threshold is 1.
//
// The backup has every write that was acknowledged before the call. Each keyspace is a
// snapshot, but groups are copied at different times. No move starts meanwhile. It has each
// transaction across keyspaces in full or not at all, for which those wait briefly; see [BackupOptions].
// o.Timeout bounds each step, and each pause of a transfer, or of a move or a lock that it waits for.
// progress may be nil.
func BackupCluster(ctx context.Context, o client.Options, to string, progress func(BackupProgress)) (*Salvaged, error) {
	return BackupOptions{Progress: progress}.Full(ctx, o, to)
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
	s, _, err := backups.Write(context.Background(), recovery.StoppedNode(m, dir), to, nil)
	return s, err
}

// WriteBackupWith is [WriteBackup] with options, of which only EncryptTo applies.
func WriteBackupWith(ctx context.Context, m machine.Machine, dir, to string, b BackupOptions) (*Salvaged, error) {
	s, _, err := backups.Write(ctx, recovery.StoppedNode(m, dir), to, b.EncryptTo)
	return s, err
}

// Restore verifies every row of a backup and builds a new cluster from it, as
// `tagma restore` does. It fails with ErrWrongMachine if the backup is not one of
// m. Restoring executes nothing, so a nil m accepts a backup of any machine; the
// new nodes still refuse to start with the wrong one. But only m can make a [machine.Bumper]'s
// versions jump, so without it and without Revisions.Keep, Restore refuses a backup that records
// such a machine, and warns in AccessNotes of one that does not tell.
func Restore(m machine.Machine, backup string, to NewCluster) (*Salvaged, error) {
	return RestoreContext(context.Background(), m, backup, to)
}

// RestoreContext is [Restore], but creates nothing if ctx ends before the backup is verified.
func RestoreContext(ctx context.Context, m machine.Machine, backup string, to NewCluster) (*Salvaged, error) {
	r := backups.Reader{Machine: m, Identities: to.Identities, Anchor: to.Anchor, FewCopies: to.DryRun}
	return recovery.WriteCluster(ctx, r.Open(ctx, backup), backups.WorkNear(backup), to)
}

// Recover builds a new cluster from the directories of the surviving nodes after
// group 0 has lost its quorum for good, as `tagma recover quorum` does. The nodes must be
// stopped; their directories are not changed. It replays their logs with m, and
// fails with ErrWrongMachine if m did not write them; see WriteBackup for a nil m.
// Unless it makes a rehearsal, it dials the old addresses and fails while an old node answers.
// Check Complete on the result: acknowledged writes may be lost.
//
// With NewCluster.Migrate it does what `tagma migrate` does, for a cluster whose protocol version nodes no longer serve.
func Recover(m machine.Machine, survivors []string, to NewCluster) (*Salvaged, error) {
	return RecoverContext(context.Background(), m, survivors, to)
}

// RecoverContext is [Recover], but stops after its present step when ctx ends. A step is the copy of one
// survivor, the replay of one group, or the writing of all new nodes. It then creates nothing, unless
// it has begun to write a proposal or to install a signed one.
func RecoverContext(ctx context.Context, m machine.Machine, survivors []string, to NewCluster) (*Salvaged, error) {
	return recovery.Recover(ctx, m, survivors, to)
}

// RecoverGroup builds the first state of a condemned group's replacement, as
// `tagma recover group` does. It replays the survivors' logs with m; nil is the key-value
// machine. It returns the content of a proposal file for `tagma proposal sign` and
// `tagma proposal submit`, and does not change the cluster. o may have any registered key.
func RecoverGroup(ctx context.Context, m machine.Machine, o client.Options, r GroupRecovery) (proposal []byte, err error) {
	return recovery.RecoverGroup(ctx, m, o, r)
}

// OpenBackup verifies a backup, all of it, and changes nothing there: it works on a copy in
// the folder work, which must outlive the result.
func OpenBackup(dir, work string) (*Salvaged, error) {
	return workcopy.Inspect(backups.Open(context.Background(), nil, dir), work)
}

// Salvage reads the folders of nodes that do not run, and changes nothing in
// them: it works on copies in the folder work, which must outlive the result.
// It can replay only the key-value machine's log; Recover takes any machine.
func Salvage(work string, dirs []string) (*Salvaged, error) {
	return workcopy.Inspect(recovery.Survivors(nil, dirs, ""), work)
}
