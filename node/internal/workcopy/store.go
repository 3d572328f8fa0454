package workcopy

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// RowsMemory bounds the memory of a store that is opened for a backup or a recovery. Those pass
// over the rows in key order, which needs no large cache.
var RowsMemory = storage.PebbleOptions{MemTableBytes: 16 << 20, CacheBytes: 64 << 20}

// TakeAnotherBackup is the next step after an error in a backup.
const TakeAnotherBackup = "take another backup"

// Trust says what this process has verified while it wrote a working copy. Reads still compare checksums.
type Trust uint8

// The levels of trust.
const (
	// Untrusted files were copied from elsewhere.
	Untrusted Trust = iota
	// Hashed rows and trees are known to match the store's root. Opening the store still reads its files back from the disk.
	Hashed
	// Intact is Hashed for files that have been read back, or that become no part of a result.
	Intact
)

// Store is the working copy of one group's rows.
type Store struct {
	Origin  string // the directory that it was copied from, which errors name
	Dir     string // the directory that has the copy
	Genesis *client.Genesis
	Group   *directory.Group // nil: group 0
	Check   *datadir.MachineCheck
	Memory  *storage.PebbleOptions // nil: RowsMemory
	Founded int                    // if not 0, the protocol version of an empty store
	Trust   Trust
	Wrap    func(*storage.PebbleRows) rowstore.Store // if not nil, gives the store as its engine must open it

	// These are set while it is open.
	Rows    *storage.PebbleRows
	Options host.Options
	Remains *host.Remains

	damaged   bool   // OpenOrReset has emptied it
	discarded bool   // see Discard
	repaired  string // if not empty, the directory that replaces the rows of Origin

	dropped *dropped // nil while the working copy exists; see Drop
}

// Path returns the directory of the rows.
func (x *Store) Path() string { return filepath.Join(x.Dir, datadir.RowsDir) }

// CopyRows makes the working copy.
func (x *Store) CopyRows() error {
	_, err := datadir.CopyReadable(x.Path(), cmp.Or(x.repaired, filepath.Join(x.Origin, datadir.RowsDir)))
	return err
}

// openRows opens the rows and reads them all, because damage shows only then.
func (x *Store) openRows() (err error) {
	rows, err := storage.OpenPebble(storage.Disk(), x.Path(), *cmp.Or(x.Memory, &RowsMemory))
	if err != nil {
		return err
	}
	for from := []byte{}; from != nil && x.Trust != Intact; {
		from = rows.Scrub(from, 1<<20)
	}
	if err := rows.Err(); err != nil {
		_ = rows.Close() // it fails for the same reason
		return err
	}
	if x.Trust == Hashed {
		x.Trust = Intact
	}
	x.Rows = rows
	x.Options, err = x.HostOptions()
	return err
}

// HostOptions are those of a replica that takes part in nothing.
func (x *Store) HostOptions() (o host.Options, err error) {
	g := x.Genesis
	o = host.Options{Verifier: auth.Ed25519{}, Machine: x.Check.Machine, Protocol: g.Protocol, Store: x.Rows, Migrate: x.migrate, Sessions: host.DefaultSessions()}
	if x.Wrap != nil {
		o.Store = x.Wrap(x.Rows)
	}
	if o.Config, err = g.Config(); err != nil {
		return o, err
	}
	if o.First, err = g.First(); err != nil {
		return o, err
	}
	if x.Group != nil {
		first := x.Group.Origin.Epoch(o.Config, x.Group.ID)
		o.Config, o.First, o.Protocol = first.Config, first.Members, x.Group.Origin.FirstProtocol(g.Protocol, x.Group.ID)
	}
	o.Protocol = cmp.Or(x.Founded, o.Protocol)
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

func (x *Store) migrate(need uint64) (progress func(done, total uint64), err error) {
	return nil, datadir.CheckMigrationSpace(storage.Disk(), x.Dir, need)
}

// ReplayOf returns what a host recovers from if its log has these records.
func ReplayOf(records datadir.Records) host.Recovery {
	return host.Recovery{Next: 1, Boot: 1, Records: records.Replay}
}

// Open opens a store that needs no log. The caller closes it, also after an error.
func (x *Store) Open() (err error) {
	if x.dropped != nil {
		return x.openDropped()
	}
	if err := x.openRows(); err != nil {
		return advice.Refuse(TakeAnotherBackup, "%s: %w", x.Origin, err)
	}
	x.Remains, err = host.OpenRemains(x.Options, ReplayOf(nil))
	return err
}

// Seal makes the open store the durable first state of a group.
func (x *Store) Seal() (state message.Checkpoint, err error) {
	if state, err = x.Remains.Seal(); err == nil {
		_, err = x.Rows.Flush()
	}
	return state, err
}

// Output names the open, empty store as the place for a state that is taken from other open ones.
func (x *Store) Output(s *directory.Snapshot, sources []*Store) salvage.Output {
	o := salvage.Output{Directory: s, Store: x.Rows, Remains: x.Remains}
	for _, source := range sources {
		o.Sources = append(o.Sources, source.Rows)
	}
	return o
}

// SealCertified is Seal for a store whose every row must be what a quorum has certified.
// If one is not, next is the operator's next step.
func (x *Store) SealCertified(want message.Checkpoint, next string) error {
	state, err := x.Remains.Seal()
	if err == nil && (state.Seq != want.Seq || state.Time != want.Time || state.Root != want.Root) {
		err = message.ErrUncertified
	}
	if err == nil && x.Trust == Untrusted {
		err = x.Remains.Check()
	}
	if err != nil {
		return advice.Refuse(next, "the rows of %s are damaged: %w", x.Origin, err)
	}
	_, err = x.Rows.Flush()
	return err
}

// Close closes whatever is open. The store can be opened again.
func (x *Store) Close() (err error) {
	if x.Remains != nil {
		x.Remains.Close()
	}
	if x.Rows != nil {
		err = x.Rows.Close()
	}
	x.Remains, x.Rows, x.Options = nil, nil, host.Options{}
	return err
}

// Release closes a store that was only read, or has been flushed. An error loses nothing then.
func (x *Store) Release() { _ = x.Close() }

// FirstEpoch returns that of an open store's group.
func (x *Store) FirstEpoch() *directory.Epoch {
	return &directory.Epoch{Config: x.Options.Config, Members: x.Options.First}
}

// OpenOrReset opens the rows, and empties them if they are corrupt: the log may prove what others lack.
// OpenRemnants finds what is left of them.
func (x *Store) OpenOrReset() error {
	err := x.openRows()
	if errors.Is(err, storage.ErrDamaged) || err == nil && engine.Damaged(x.Rows) {
		x.damaged = true
		x.Release()
		if err = asowner.RemoveAll(x.Path()); err == nil {
			err = x.openRows()
		}
	}
	return err
}

// StartOver replaces the working copy by a new one, or by an empty store, and opens its rows.
func (x *Store) StartOver(empty bool) error {
	x.Release()
	if err := asowner.RemoveAll(x.Path()); err != nil {
		return err
	}
	if !empty {
		if err := x.CopyRows(); err != nil {
			return err
		}
	}
	return x.OpenOrReset()
}

// Reach brings the store to the newest certified checkpoint that its records lead to. fresh
// says that its rows are open, and still as they were copied.
func (x *Store) Reach(logs *salvage.Logs, records datadir.Records, fresh bool) (salvage.Point, error) {
	return logs.Reach(func(slot message.Seq) (_ *host.Remains, err error) {
		if !fresh {
			err = x.StartOver(false)
		}
		if fresh = false; err == nil {
			x.Remains, err = host.OpenAt(x.Options, ReplayOf(records), slot)
		}
		return x.Remains, err
	})
}

// Edit changes the state of a closed store, and returns its new checkpoint.
func (x *Store) Edit(change func(host.Plane) error) (state message.Checkpoint, err error) {
	defer func() { err = errors.Join(err, x.Close()) }()
	if err := x.Open(); err != nil {
		return state, err
	}
	if err := change(x.Remains.Plane()); err != nil {
		return state, err
	}
	return x.Seal()
}
