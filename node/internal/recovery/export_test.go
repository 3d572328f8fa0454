package recovery

import (
	"cmp"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// ForgeNewerState takes the store of a stopped node's group 0 to a slot that no group has
// ordered. Its rows match its trees, so only a certificate can expose it.
func ForgeNewerState(dir string, g *client.Genesis) (err error) {
	x := &store{origin: dir, dir: dir, genesis: g, check: &datadir.MachineCheck{Machine: kv.Machine{}}}
	defer func() { err = errors.Join(err, x.close()) }()
	if err := x.open(); err != nil {
		return err
	}
	err = x.remains.Plane().Bump(kv.Machine{}, machine.Bump{By: 1000}, g.Protocol)
	_, errSeal := x.seal()
	return cmp.Or(err, errSeal)
}

// CheckDonorSpace says whether a node may copy the rows in its directory.
func CheckDonorSpace(dir string, disk storage.FS) error {
	return (&donation{agent: NewAgent(AgentOptions{Dir: dir, FS: disk}), store: &store{origin: dir}}).checkSpace()
}

// ForgeLoneEpoch logs that a stopped node has become the only member of group 0 at a checkpoint.
// Nobody has signed that.
func ForgeLoneEpoch(dir string, at pbft.Checkpoint) error {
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
	(&pbft.Config{Epoch: 1, Base: at}).EncodeEpoch(&w)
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

// CountSaved returns the number of keys in keyspaces of a backup, as a restore of them reads them.
func CountSaved(backup, work string, names ...string) (counts []int64, err error) {
	s, err := Backup(nil, backup)(work)
	if err != nil {
		return nil, err
	}
	saved := &savedKeyspaces{state: s}
	defer func() { err = errors.Join(err, saved.close()) }()
	for _, name := range names {
		rows, _, err := saved.rows(name)
		if err != nil {
			return nil, err
		}
		raw, _, _ := kv.Machine{}.Read(rows, machine.Call{Keyspace: []byte(name), Op: kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true}.Encode()})
		r, err := kv.DecodeResult(raw)
		if err != nil {
			return nil, err
		} else if r.Code != kv.CodeOK {
			return nil, r.Code
		}
		counts = append(counts, r.Reply.(kv.RangeReply).Count)
	}
	return counts, nil
}
