package files

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// checkedGenesis is a valid genesis, with what checking it has computed. With a thousand client
// keys each of these takes milliseconds, and a client needs them all when it opens.
type checkedGenesis struct {
	genesis  *Genesis
	id       wire.Digest
	founding *directory.Founding
}

// checked refuses a genesis with which no cluster can run. canonical is the result of its Encode.
func (g *Genesis) checked(canonical []byte) (checkedGenesis, error) {
	if err := g.checkFields(); err != nil {
		return checkedGenesis{}, err
	}
	f, err := Founding(g)
	if err != nil {
		return checkedGenesis{}, err
	}
	return checkedGenesis{g, sha256.Sum256(canonical), f}, nil
}

// check is checked for a caller that needs only the verdict.
func (g *Genesis) check() error {
	_, err := g.checked(nil)
	return err
}

// config returns the first configuration of group 0.
func (c checkedGenesis) config() (*message.Config, error) {
	g := c.genesis
	cfg := &message.Config{Cluster: c.id, Params: g.Params.Params()}
	for _, n := range c.founding.Nodes[:len(g.firstGroup())] {
		cfg.Members = append(cfg.Members, n.Key)
	}
	if g.Recovered != nil {
		base, err := g.Recovered.base()
		if err != nil {
			return nil, err
		}
		cfg.Base = base
	}
	return cfg, nil
}

func (c checkedGenesis) firstDirectory(closings []*message.Closing) (*directory.Copy, error) {
	cfg, err := c.config()
	if err != nil {
		return nil, err
	}
	first, err := c.genesis.First()
	if err != nil {
		return nil, err
	}
	return directory.NewCopy(c.founding, Epoch{Config: cfg, Members: first}.After(0, closings), auth.Ed25519{}), nil
}

func (c checkedGenesis) readDirectory(dir string) (*directory.Copy, error) {
	closings, err := readEpochs(dir)
	if err != nil {
		return nil, err
	}
	known, err := c.firstDirectory(closings)
	if err != nil {
		return nil, err
	}
	if err := loadDirectory(dir, known); err != nil {
		return nil, err
	}
	return known, nil
}
