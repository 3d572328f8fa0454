package files

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/cluster/directory"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Epoch is a configuration of the group with the proof that it follows from the genesis.
type Epoch = directory.Epoch

const (
	// EpochsFile holds the changes of a group's members, each with its closing certificate, which a quorum
	// has signed. A client or a node keeps those of group 0.
	EpochsFile = "epochs"
	maxEpochs  = 256 << 20 // bytes
)

// WriteEpochs replaces the stored chain of closing certificates.
func WriteEpochs(dir string, chain []*message.Closing) error {
	var w wire.Writer
	end := 0
	for _, x := range chain {
		if x.Encode(&w); len(w.B) > maxEpochs {
			break // the rest can be fetched from the cluster
		}
		end = len(w.B)
	}
	return ReplaceFile(filepath.Join(dir, EpochsFile), w.B[:end], 0o600)
}

// ReadEpochs returns the longest intact prefix of the stored chain that verifies
// against the genesis. The rest can be fetched from the cluster.
func ReadEpochs(dir string, g *Genesis) (chain []*message.Closing, err error) {
	m, err := g.readMembers(dir)
	if err != nil {
		return nil, err
	}
	return m.Chain, nil
}

// readMembers follows the chain from the genesis to the last recorded epoch.
func (g *Genesis) readMembers(dir string) (*Epoch, error) {
	cfg, err := g.Config()
	if err != nil {
		return nil, err
	}
	first, err := g.First()
	if err != nil {
		return nil, err
	}
	closings, err := readEpochs(dir)
	if err != nil {
		return nil, err
	}
	return Epoch{Config: cfg, Members: first}.After(0, closings), nil
}

// readEpochs returns the recorded closings, which are not verified yet.
func readEpochs(dir string) ([]*message.Closing, error) {
	raw, err := ReadBounded(filepath.Join(dir, EpochsFile), maxEpochs)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return decodeEpochs(raw), nil
}

func decodeEpochs(raw []byte) (chain []*message.Closing) {
	r := wire.NewReader(raw)
	for r.Left() > 0 {
		x := message.DecodeClosing(&r)
		if r.Err() != nil {
			break
		}
		chain = append(chain, x)
	}
	return chain
}
