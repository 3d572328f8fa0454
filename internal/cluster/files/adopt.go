package files

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Adoption is a genesis that was checked against a directory from `tagma keygen`.
type Adoption struct {
	Genesis *Genesis
	Part    *Part
	Listed  bool // the cluster is known to have registered the key

	dir   string
	known *directory.Copy
}

// CheckAdoption reads a genesis, and the epochs and directory files next to it. It
// refuses one that misstates dir's public part, and a dir of another cluster.
func CheckAdoption(genesis, dir string) (a *Adoption, err error) {
	a = &Adoption{dir: dir}
	if a.Genesis, err = ReadGenesis(genesis); err != nil {
		return nil, err
	}
	if a.Part, err = ReadPart(filepath.Join(dir, PartFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, advice.Refuse("name a directory that `tagma keygen` created", "%s has no %s", dir, PartFile)
	} else if err != nil {
		return nil, err
	}
	if err := a.checkDir(); err != nil {
		return nil, err
	}
	listed, _ := Listed(a.Genesis, a.Part.Key.String())
	if listed.Role != directory.Unknown && listed.describe() != a.Part.describe() {
		return nil, advice.Refuse("do not use this genesis; have it assembled again", "the genesis lists this key as %s, but its part says %s", listed.describe(), a.Part.describe())
	}
	if a.known, err = ReadClientDirectory(filepath.Dir(genesis), a.Genesis); err != nil {
		return nil, err
	}
	a.Listed = a.known.Key(a.Part.Key).Role == a.Part.Role
	return a, nil
}

func (p *Part) describe() string {
	if p.Role == directory.NodeKey {
		return fmt.Sprintf("a node at %q in zone %q of organisation %q", p.Address, p.Zone, p.Organisation)
	}
	return fmt.Sprintf("%s %q", RoleNames[p.Role], p.Name)
}

func (a *Adoption) checkDir() error {
	have, err := ReadGenesis(filepath.Join(a.dir, GenesisFile))
	if err == nil && have.ID() != a.Genesis.ID() {
		return advice.Refuse("create another identity with `tagma keygen`", "%s already belongs to cluster %s", a.dir, have.ID())
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err // a node that has adopted this genesis may have rotated its key since
	}
	key, err := OpenKey(a.dir)
	if err == nil && key.Public() != a.Part.Key {
		return advice.Refuse("restore the directory's own files", "%s: %s is not the public part of %s", a.dir, PartFile, keyFileOf(a.dir))
	}
	return err
}

// Install writes the genesis, and the later history if the directory has less of it. A new
// node gets its genesis from node.Adopt, which may still refuse the directory.
func (a *Adoption) Install() error {
	have, err := ReadClientDirectory(a.dir, a.Genesis)
	if err != nil {
		return err
	}
	_, notNode := ReadFormat(a.dir) // a node that may have started keeps its own epochs file
	if len(a.known.Epoch.Chain) > len(have.Epoch.Chain) && notNode != nil {
		err = WriteEpochs(a.dir, a.known.Epoch.Chain)
	}
	export, isClient := a.known.Export(), a.Part.Role == directory.ClientKey
	if isClient {
		export = a.known.For(a.Part.Key).Export()
	}
	if usable := isClient || !a.known.Redacted; err == nil && usable && a.known.Version > have.Version {
		err = WriteDirectory(a.dir, export)
	}
	if err != nil || a.Part.Role == directory.NodeKey && notNode != nil {
		return err
	}
	return ReplaceFile(filepath.Join(a.dir, GenesisFile), a.Genesis.Encode(), 0o644)
}
