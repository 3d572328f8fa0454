package recovery

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// ForgeNewerState takes the store of a stopped node's group 0 to a slot that no group has
// ordered. Its rows match its trees, so only a certificate can expose it.
func ForgeNewerState(dir string, g *client.Genesis) error {
	return editStore(dir, g, func(x *workcopy.Store) error {
		return x.Remains.Plane().Bump(kv.Machine{}, machine.Bump{By: 1000}, g.Protocol)
	})
}

// SaveParkedSlots saves what a stopped node's group 0 has executed. A node saves a stable checkpoint
// in the background, and may have stopped before that.
func SaveParkedSlots(dir string, g *client.Genesis) error {
	return editStore(dir, g, func(*workcopy.Store) error { return nil })
}

func editStore(dir string, g *client.Genesis, edit func(*workcopy.Store) error) (err error) {
	x := &workcopy.Store{Origin: dir, Dir: dir, Genesis: g, Check: &datadir.MachineCheck{Machine: kv.Machine{}}}
	defer func() { err = errors.Join(err, x.Close()) }()
	if err := x.Open(); err != nil {
		return err
	}
	err = edit(x)
	_, errSeal := x.Seal()
	return cmp.Or(err, errSeal)
}

// CheckDonorSpace says whether a node may copy the rows in its directory.
func CheckDonorSpace(dir string, disk storage.FS) error {
	return (&donation{agent: NewAgent(AgentOptions{Dir: dir, FS: disk})}).checkSpace(filepath.Join(dir, datadir.RowsDir))
}

// ForgeLoneEpoch logs that a stopped node has become the only member of group 0 at a checkpoint.
// Nobody has signed that.
func ForgeLoneEpoch(dir string, at message.Checkpoint) error {
	d, err := datadir.Open(dir)
	if err != nil {
		return err
	}
	members, err := d.Genesis.First()
	if err != nil {
		return err
	}
	members.Epoch, members.Nodes = 1, members.Nodes[d.ID:][:1]
	const recordEpoch = 0xfe
	var w wire.Writer
	w.U8(recordEpoch)
	w.U64(0)
	(&message.Config{Epoch: 1, Base: at}).EncodeEpoch(&w)
	w.Bytes(members.Encode())
	w.Bytes([]byte{0, 0})
	log, _, err := d.OpenWAL(storage.Disk())
	if err != nil {
		return err
	}
	log.Append(w.B)
	_, err = log.Sync()
	return errors.Join(err, log.Close(true))
}
