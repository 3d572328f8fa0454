package recovery

import (
	"cmp"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

const (
	fileStable = "stable" // has the stable certificate in the backup of a stopped node
	maxStable  = 1 << 20  // bytes
)

// certificate is the proof of a cluster of one group: a stable certificate, and the
// closings that lead from the genesis to its signers.
type certificate struct {
	raw   []byte
	chain []*pbft.Closing

	// verify sets these.
	stable  *pbft.Stable
	members *placement.Configuration
}

func readCertificate(dir string, g *client.Genesis) (c *certificate, err error) {
	c = &certificate{}
	if c.chain, err = files.ReadEpochs(dir, g); err != nil {
		return nil, err
	}
	if c.raw, err = files.ReadBounded(filepath.Join(dir, fileStable), maxStable); err != nil {
		return nil, err
	}
	if err := c.verify(g); err != nil {
		return nil, advice.Refuse(takeAnotherBackup, "%s: %w", dir, err)
	}
	return c, nil
}

func (c *certificate) verify(g *client.Genesis) error {
	known, err := files.FirstDirectory(g, c.chain)
	if err != nil {
		return err
	}
	c.members = known.Epoch.Members
	c.stable, err = known.Epoch.Config.Certified(c.raw, auth.Ed25519{})
	return err
}

// stateOf returns the state in an open store, if it is the certified one and that of the
// whole cluster. ifDamaged and ifPartial are the operator's next steps otherwise.
func (c *certificate) stateOf(x *store, from *Survivor, ifDamaged, ifPartial string) (*State, error) {
	if err := x.sealCertified(c.stable.Checkpoint, ifDamaged); err != nil {
		return nil, err
	}
	s := &State{genesis: x.genesis, members: c.members, parts: []part{{GroupState: GroupState{0, c.stable.Checkpoint}, store: x}},
		proof: c, survivors: []*Survivor{from}, newest: from}
	return s, s.takeWhole(ifPartial)
}

func (c *certificate) load(g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*State, error) {
	x := &store{origin: dir, dir: work, genesis: g, check: check}
	defer x.release()
	if err := x.copyRows(); err != nil {
		return nil, err
	}
	if err := x.open(); err != nil {
		return nil, err
	}
	s, err := c.stateOf(x, &Survivor{Dir: dir}, takeAnotherBackup, recoverByGroup)
	if err != nil {
		return nil, err
	}
	return s, check.Inspect(x.options, replayOf(nil))
}

func (c *certificate) write(dir string, check *datadir.MachineCheck) error {
	return cmp.Or(files.WriteEpochs(dir, c.chain), check.Owner.Write(dir), files.WriteFile(filepath.Join(dir, fileStable), c.raw, 0o644))
}
