package backup

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

const (
	fileStable = "stable" // has the stable certificate in the backup of a stopped node
	maxStable  = 1 << 20  // bytes
)

// certificate is the proof of a cluster of one group: a stable certificate, and the
// closings that lead from the genesis to its signers.
type certificate struct {
	raw   []byte
	chain []*message.Closing

	// verify sets these.
	stable  *message.Stable
	signers *directory.Epoch
}

func readCertificate(dir string, g *client.Genesis) (c *certificate, err error) {
	c = &certificate{}
	if c.chain, err = files.ReadEpochs(dir, g); err != nil {
		return nil, err
	}
	var proven wire.Writer // ReadEpochs ignores what follows the valid closings
	for _, closing := range c.chain {
		closing.Encode(&proven)
	}
	if info, err := os.Stat(filepath.Join(dir, files.EpochsFile)); err == nil && info.Size() != int64(len(proven.B)) {
		return nil, advice.Refuse(workcopy.TakeAnotherBackup, "the file %s of %s is damaged", files.EpochsFile, dir)
	}
	if c.raw, err = files.ReadBounded(filepath.Join(dir, fileStable), maxStable); err != nil {
		return nil, err
	}
	if err := c.verify(g); err != nil {
		return nil, advice.Refuse(workcopy.TakeAnotherBackup, "%s: %w", dir, err)
	}
	return c, nil
}

func (c *certificate) verify(g *client.Genesis) error {
	known, err := files.FirstDirectory(g, c.chain)
	if err != nil {
		return err
	}
	c.signers = known.Epoch
	c.stable, err = known.Epoch.Config.Certified(c.raw, auth.Ed25519{})
	return err
}

// stateOf returns the state in an open store, if it is the certified one and that of the
// whole cluster. ifDamaged and ifPartial are the operator's next steps otherwise.
func (c *certificate) stateOf(x *workcopy.Store, from *workcopy.Survivor, ifDamaged, ifPartial string) (*workcopy.State, error) {
	if err := x.SealCertified(c.stable.Checkpoint, ifDamaged); err != nil {
		return nil, err
	}
	s := &workcopy.State{Genesis: x.Genesis, Members: c.signers.Members, Signers: c.signers, Parts: []workcopy.Part{{GroupState: workcopy.GroupState{State: c.stable.Checkpoint}, Store: x}},
		Proof: c, Survivors: []*workcopy.Survivor{from}, Newest: from}
	s.NoteRestores(x.Remains)
	return s, s.TakeWhole(ifPartial)
}

func (c *certificate) load(_ context.Context, g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*workcopy.State, error) {
	x := &workcopy.Store{Origin: dir, Dir: work, Genesis: g, Check: check}
	defer x.Release()
	if err := x.CopyRows(); err != nil {
		return nil, err
	}
	if err := x.Open(); err != nil {
		return nil, err
	}
	s, err := c.stateOf(x, &workcopy.Survivor{Dir: dir}, workcopy.TakeAnotherBackup, recoverByGroup)
	if err != nil {
		return nil, err
	}
	return s, check.Inspect(x.Options, workcopy.ReplayOf(nil))
}

func (c *certificate) Write(dir string, check *datadir.MachineCheck) error {
	return cmp.Or(files.WriteEpochs(dir, c.chain), check.WriteOwner(dir), files.WriteFile(filepath.Join(dir, fileStable), c.raw, 0o644))
}

// The operator's next steps if the directory of one node is damaged, or has only a part of its cluster.
const (
	TakeAnotherNode = "take another node's directory"
	BackUpOnline    = "back up the running cluster with `tagma backup BACKUP-DIR --dir CLUSTER` (in Go: node.BackupCluster)"
	recoverByGroup  = "restore an online backup, or use `tagma recover` with the surviving nodes"
)

// OfNode returns the state and the proof for a backup of a stopped node, whose store is open at a stable checkpoint.
func OfNode(x *workcopy.Store, stable *message.Stable, from *workcopy.Survivor) (*workcopy.State, error) {
	c := &certificate{raw: stable.Encode(), chain: host.ReadClosings(x.Options.Config, x.Rows)} // sealing deletes the chain
	if err := c.verify(x.Genesis); err != nil {
		return nil, advice.Refuse(TakeAnotherNode, "%s lacks the membership history: %w", from.Dir, err)
	}
	return c.stateOf(x, from, TakeAnotherNode, BackUpOnline)
}
