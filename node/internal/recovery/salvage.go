package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/storage"
)

// Survivor is what the folder of a node holds that was stopped for good.
type Survivor struct {
	Dir      string
	Node     int
	Epoch    uint64
	Executed pbft.Seq // whose state it has; 0: none
	Known    pbft.Seq // highest slot that its log speaks of
	Replaced bool     // another node has its place in Salvaged.Members
	Damaged  bool     // its log is, and may have told of more

	check   *datadir.MachineCheck
	remains *host.Remains
	stable  *pbft.Stable // certificate of the state, if one was wanted
	rows    *storage.PebbleRows
	copied  string // its log and rows
	key     auth.PublicKey
	group   *directory.Group // nil: group 0
}

// Salvaged is the newest state that the folders of some of a cluster's nodes
// tell together.
type Salvaged struct {
	Genesis   *client.Genesis          // of their cluster
	Members   *placement.Configuration // that it had last
	Survivors []*Survivor              // as the folders were given
	Newest    *Survivor                // from whose state it goes on
	State     pbft.Checkpoint          // with the slots that the others prove above it
	Over      bool                     // members that none of the folders knows came after Members
	Created   *client.Genesis          // of the cluster that Recover or Restore created, if any
	Installed []string                 // the directories that got that genesis, relative to NewCluster.Dir
	Threshold int                      // of operators that must approve a new cluster
	Groups    []GroupState             // ascending from group 0, whose state is State; those that own nothing are left out
	Bump      machine.Bump             // what Recover or Restore did to the revisions of that state, for the new cluster

	machine   machine.Machine     // nil: the key-value machine, or any as long as nothing is executed
	directory *directory.Snapshot // in the state
	protocol  int                 // version of the state
	certified bool                // only states with a certificate count
}

// Known is the highest slot that any survivor speaks of. If the state is of an
// earlier one, what was ordered between them is lost.
func (s *Salvaged) Known() (known pbft.Seq) {
	for _, x := range s.Survivors {
		known = max(known, x.Known)
	}
	return known
}

// What to do about a folder that tells nothing.
const (
	leaveOut    = "leave it out and give the other directories"
	takeAnother = "take another node's directory" // for a backup
)

var errNoSurvivors = advice.Refuse("give the directories of other nodes", "none of the given nodes has a state")

// Salvage reads the folders of nodes that do not run, and changes nothing in
// them: it works on copies in the folder work, which must outlive the result.
// It can replay only the key-value machine's log; Recover takes any machine.
func Salvage(work string, dirs []string) (*Salvaged, error) {
	if len(dirs) == 0 {
		return nil, errNoSurvivors
	}
	s := &Salvaged{}
	return s.unless(s.salvage(work, dirs))
}

func (s *Salvaged) salvage(work string, dirs []string) error {
	defer s.close()
	for i, dir := range dirs {
		x, err := s.open(dir, filepath.Join(work, strconv.Itoa(i)))
		if err != nil {
			return err
		}
		s.Survivors = append(s.Survivors, x)
	}
	err := s.merge()
	if errors.Is(err, host.ErrNoState) || err == nil && s.State.Seq == 0 { // the logs prove nothing either
		return errNoSurvivors
	} else if err != nil {
		return err
	}
	return s.takeWhole(s.Newest)
}

// merge continues the newest survivor's state with what all their logs prove.
func (s *Salvaged) merge() error {
	for _, x := range s.Survivors {
		if s.Newest == nil || x.Executed > s.Newest.Executed {
			s.Newest = x
		}
	}
	var all []*host.Remains
	for _, x := range s.Survivors {
		if slot := x.remains.Contradicts(s.Newest.remains); slot != 0 {
			return advice.Refuse("find out which one, and leave it out", "%s and %s executed different things in slot %d: one of these nodes was faulty", x.Dir, s.Newest.Dir, slot)
		}
		all = append(all, x.remains)
	}
	from := s.Newest.remains
	err := s.replay(s.Newest, func() error { return from.Complete(all) })
	if err == nil {
		s.State, err = from.Seal()
	}
	if err == nil {
		_, err = s.Newest.rows.Flush()
	}
	_, s.Members = from.Epoch()
	s.Over = from.Over()
	for _, x := range s.Survivors {
		x.Replaced = !slices.Contains(s.Members.Keys(), x.key)
	}
	return err
}

// replay calls run, which executes a survivor's log, under its machine check.
func (s *Salvaged) replay(x *Survivor, run func() error) error {
	if refusal := x.check.Refusal(); refusal != nil && s.machine == nil && x.check.Owner.Name == "" && x.check.Certain {
		return x.withoutMachine(run, refusal)
	}
	return x.check.Replay(func() (int, error) {
		if err := run(); err != nil {
			return 0, err
		}
		_, verified := x.remains.Replayed()
		return verified, nil
	})
}

// withoutMachine accepts run only if signed roots confirm every slot that it executes.
// A cleanly stopped node has none to execute, and a wrapper of the key-value machine
// may compute the same roots.
func (x *Survivor) withoutMachine(run func() error, refusal error) (err error) {
	defer func() {
		if recover() != nil { // the key-value machine may panic on another's rows
			err = refusal
		}
	}()
	if err = run(); x.remains != nil {
		if slots, verified := x.remains.Replayed(); slots > verified {
			return refusal
		}
	}
	return err
}

// open copies and reads one folder.
func (s *Salvaged) open(dir, work string) (*Survivor, error) {
	f, err := datadir.Open(dir)
	if err != nil && (f == nil || !errors.Is(err, datadir.ErrNewcomer)) { // which one is that lost the small file of epochs
		return nil, err
	}
	if len(f.Directory.LiveGroups()) > 1 {
		return nil, s.refusePart(dir)
	}
	if s.Genesis == nil {
		s.Genesis = f.Genesis
	}
	if !bytes.Equal(s.Genesis.Encode(), f.Genesis.Encode()) {
		return nil, advice.Refuse(leaveOut, "%s belongs to another cluster", dir)
	}
	for _, x := range s.Survivors {
		if x.Node == f.ID {
			return nil, advice.Refuse("give the newer one", "%s and %s are both of node %d", x.Dir, dir, f.ID)
		}
	}
	lock, err := storage.LockDir(storage.Disk(), dir)
	if errno := syscall.Errno(0); errors.As(err, &errno) && errno != syscall.EAGAIN {
		return nil, advice.Refuse("with the node stopped, copy its directory to a writable disk and use the copy", "%w", err)
	}
	if err != nil {
		next := "stop all nodes first"
		if s.certified {
			next = fmt.Sprintf("stop this node, with `kill $(cat %s)`; the others keep serving", filepath.Join(dir, datadir.PIDFile))
		}
		return nil, advice.Refuse(next, "the node is running: %w", err)
	}
	for _, part := range []string{datadir.WALDir, datadir.RowsDir} {
		if err = datadir.CopyDir(filepath.Join(work, part), filepath.Join(dir, part)); err != nil {
			break
		}
	}
	if err = errors.Join(err, lock.Close()); err != nil {
		return nil, err
	}
	f.Path = work
	x := &Survivor{Dir: dir, Node: f.ID, copied: work, key: auth.NewSigner(f.Key).Public()}
	if x.check, err = datadir.NewMachineCheck(dir, s.machine); err != nil {
		return nil, err
	}
	if err := s.read(x, f); errors.Is(err, datadir.ErrWrongMachine) {
		return nil, errors.Join(err, x.close())
	} else if err != nil {
		next := leaveOut
		if s.certified {
			next = takeAnother
		}
		return nil, errors.Join(advice.Refuse(next, "%s is unusable: %w", dir, err), x.close())
	}
	return x, nil
}

// remainsOptions are those of a replica that takes part in nothing.
func (x *Survivor) remainsOptions(g *client.Genesis) (o host.Options, err error) {
	o = host.Options{Verifier: auth.Ed25519{}, Machine: x.check.Machine, Protocol: g.Protocol, Store: x.rows, Migrate: x.migrate, Sessions: host.DefaultSessions()}
	if o.Config, err = g.Config(); err != nil {
		return o, err
	}
	if o.First, err = g.First(); err != nil {
		return o, err
	}
	if x.group != nil {
		first := x.group.Origin.Epoch(o.Config, x.group.ID)
		o.Config, o.First, o.Protocol = first.Config, first.Members, multihost.Protocol(g.Protocol, x.group.ID)
	}
	if o.Rules, err = g.Rules(); err != nil {
		return o, err
	}
	if o.Founding, err = files.Founding(g); err != nil {
		return o, err
	}
	clients, err := g.Principals()
	o.Allowed = func(key auth.PublicKey) bool { return clients[key] }
	return o, err
}

// read opens the copies as a start would, but makes no replica.
func (s *Salvaged) read(x *Survivor, f *datadir.Dir) error {
	log, records, err := f.OpenWAL(storage.Disk())
	if err == nil {
		err = log.Close(false)
	}
	if x.Damaged = errors.Is(err, storage.ErrCorrupt); err != nil && !x.Damaged { // what came before the damage, and the rows, tell too
		return err
	}
	groups, err := multihost.ReadLog(records.Replay)
	if err != nil {
		return err
	}
	return s.replayCopy(x, groups[0].Records)
}

// replayCopy opens the copy of a survivor's store, and replays its group's records.
func (s *Salvaged) replayCopy(x *Survivor, records datadir.Records) (err error) {
	dir := filepath.Join(x.copied, datadir.RowsDir)
	if x.rows, err = openWhole(dir); errors.Is(err, storage.ErrDamaged) { // the log may prove what others lack
		if err = os.RemoveAll(dir); err == nil {
			x.rows, err = openWhole(dir)
		}
	}
	if err != nil {
		return err
	}
	o, err := x.remainsOptions(s.Genesis)
	if err != nil {
		return err
	}
	newest := host.Newest(o.Config, x.rows, nil).Epoch
	recovery := host.Recovery{Next: 1, Boot: 1, Records: records.Replay}
	if err := x.check.Inspect(o, recovery); err != nil {
		return err
	}
	err = s.replay(x, func() (err error) {
		if s.certified {
			x.remains, x.stable, err = host.OpenCertified(o, recovery)
		} else {
			x.remains, err = host.OpenRemains(o, recovery)
		}
		return err
	})
	if err != nil {
		return err
	}
	if x.Epoch, _ = x.remains.Epoch(); x.Epoch < newest {
		return errors.New("its WAL is corrupt and lacks the membership that its store belongs to")
	}
	x.Executed, x.Known = x.remains.Executed(), x.remains.Known()
	return nil
}

// openWhole opens rows and reads them all: damage shows only then.
func openWhole(dir string) (*storage.PebbleRows, error) {
	rows, err := storage.OpenPebble(storage.Disk(), dir, rowsMemory)
	if err != nil {
		return nil, err
	}
	for from := []byte{}; from != nil; {
		from = rows.Scrub(from, 1<<20)
	}
	if err := rows.Err(); err != nil {
		rows.Close()
		return nil, err
	}
	return rows, nil
}

func (x *Survivor) close() (err error) {
	if x.remains != nil {
		x.remains.Close()
	}
	if x.rows != nil {
		err = x.rows.Close()
	}
	x.remains, x.rows = nil, nil
	return err
}

func (s *Salvaged) close() {
	for _, x := range s.Survivors {
		x.close() // copies: what mattered was flushed
	}
}

// Give puts the state into the folder of a node of the new cluster, made by
// Create. A backup of several groups needs Restore.
func (s *Salvaged) Give(dir string) error {
	if len(s.Groups) > 1 {
		return advice.Refuse("use node.Restore", "the backup has %d groups", len(s.Groups))
	}
	if err := s.stamp(dir); err != nil {
		return err
	}
	return datadir.CopyStore(filepath.Join(dir, datadir.RowsDir), filepath.Join(s.Newest.copied, datadir.RowsDir))
}

// stamp records in a node's directory which builds and which machine may open the state.
func (s *Salvaged) stamp(dir string) error {
	if err := files.RaiseLayout(dir); err != nil {
		return err
	}
	return errors.Join(s.Newest.check.Owner.Write(dir), files.Require(dir, datadir.ThisBuild(s.protocol)))
}

// rowsMemory bounds the memory of a store that is opened for a backup or a recovery.
var rowsMemory = storage.PebbleOptions{MemTableBytes: 32 << 20, CacheBytes: 128 << 20}

// migrate is host.Options.Migrate for the working copy of a backup or a recovery.
func (x *Survivor) migrate(need uint64) (progress func(done, total uint64), err error) {
	return nil, datadir.CheckMigrationSpace(storage.Disk(), x.copied, need)
}
