package recovery

import (
	"cmp"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

// rowsMemory bounds the memory of a store that is opened for a backup or a recovery.
var rowsMemory = storage.PebbleOptions{MemTableBytes: 32 << 20, CacheBytes: 128 << 20}

// store is the working copy of one group's rows.
type store struct {
	origin  string // the directory that it was copied from, which errors name
	dir     string // the directory that has the copy
	genesis *client.Genesis
	group   *directory.Group // nil: group 0
	check   *datadir.MachineCheck
	memory  *storage.PebbleOptions // nil: rowsMemory
	founded int                    // if not 0, the protocol version of an empty store

	// These are set while it is open.
	rows    *storage.PebbleRows
	options host.Options
	remains *host.Remains
}

func (x *store) path() string { return filepath.Join(x.dir, datadir.RowsDir) }

func (x *store) copyRows() error {
	return datadir.CopyDir(x.path(), filepath.Join(x.origin, datadir.RowsDir))
}

// openRows opens the rows and reads them all, because damage shows only then.
func (x *store) openRows() (err error) {
	rows, err := storage.OpenPebble(storage.Disk(), x.path(), *cmp.Or(x.memory, &rowsMemory))
	if err != nil {
		return err
	}
	for from := []byte{}; from != nil; {
		from = rows.Scrub(from, 1<<20)
	}
	if err := rows.Err(); err != nil {
		_ = rows.Close() // it fails for the same reason
		return err
	}
	x.rows = rows
	x.options, err = x.hostOptions()
	return err
}

// hostOptions are those of a replica that takes part in nothing.
func (x *store) hostOptions() (o host.Options, err error) {
	g := x.genesis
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
	o.Protocol = cmp.Or(x.founded, o.Protocol)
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

func (x *store) migrate(need uint64) (progress func(done, total uint64), err error) {
	return nil, datadir.CheckMigrationSpace(storage.Disk(), x.dir, need)
}

// replayOf returns what a host recovers from if its log has these records.
func replayOf(records datadir.Records) host.Recovery {
	return host.Recovery{Next: 1, Boot: 1, Records: records.Replay}
}

// open opens a store that needs no log. The caller closes it, also after an error.
func (x *store) open() (err error) {
	if err := x.openRows(); err != nil {
		return advice.Refuse(takeAnotherBackup, "%s: %w", x.origin, err)
	}
	x.remains, err = host.OpenRemains(x.options, replayOf(nil))
	return err
}

// seal makes the open store the durable first state of a group.
func (x *store) seal() (state pbft.Checkpoint, err error) {
	if state, err = x.remains.Seal(); err == nil {
		_, err = x.rows.Flush()
	}
	return state, err
}

// output names the open, empty store as the place for a state that is taken from other open ones.
func (x *store) output(s *directory.Snapshot, sources []*store) salvage.Output {
	o := salvage.Output{Directory: s, Store: x.rows, Remains: x.remains}
	for _, source := range sources {
		o.Sources = append(o.Sources, source.rows)
	}
	return o
}

// sealCertified is seal for a store whose every row must be what a quorum has certified.
// If one is not, next is the operator's next step.
func (x *store) sealCertified(want pbft.Checkpoint, next string) error {
	state, err := x.remains.Seal()
	if err == nil && (state.Seq != want.Seq || state.Time != want.Time || state.Root != want.Root) {
		err = pbft.ErrUncertified
	}
	if err == nil {
		err = x.remains.Check()
	}
	if err != nil {
		return advice.Refuse(next, "the rows of %s are damaged: %w", x.origin, err)
	}
	_, err = x.rows.Flush()
	return err
}

func (x *store) close() (err error) {
	if x.remains != nil {
		x.remains.Close()
	}
	if x.rows != nil {
		err = x.rows.Close()
	}
	x.remains, x.rows, x.options = nil, nil, host.Options{}
	return err
}

// release closes a store that was only read, or has been flushed. An error loses nothing then.
func (x *store) release() { _ = x.close() }
