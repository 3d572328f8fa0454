package files

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// PredecessorsDir has a subdirectory for each cluster from before a restore or a migration, named after its ID, with its genesis.
const PredecessorsDir = "predecessors"

// Lineage is a valid genesis, followed by some of those from which it descends through
// restores and recoveries. Each names the next by its digest.
type Lineage []*Genesis

// PredecessorDir returns where dir keeps the files of an earlier cluster.
func PredecessorDir(dir string, id wire.Digest) string {
	return filepath.Join(dir, PredecessorsDir, hex.EncodeToString(id[:]))
}

// predecessor returns the ID of the cluster from whose state a genesis starts.
func (g *Genesis) predecessor() (id wire.Digest, ok bool) {
	if g.Recovered == nil {
		return id, false
	}
	raw, err := hex.DecodeString(g.Recovered.Cluster)
	copy(id[:], raw)
	return id, err == nil && len(raw) == len(id)
}

// CreatedAt returns the founding time of a valid genesis.
func (g *Genesis) CreatedAt() time.Time {
	created, _ := time.Parse(time.RFC3339, g.Created) // checked with the genesis
	return created
}

// ReadLineage returns g with as many of its predecessors as the directories hold.
func ReadLineage(g *Genesis, dirs ...string) Lineage {
	l := Lineage{g}
	for {
		id, ok := l[len(l)-1].predecessor()
		if !ok {
			return l
		}
		found := findGenesis(id, dirs)
		if found == nil {
			return l
		}
		l = append(l, found)
	}
}

func findGenesis(id wire.Digest, dirs []string) *Genesis {
	for _, dir := range dirs {
		for _, place := range []string{PredecessorDir(dir, id), dir} {
			if dir == "" {
				break
			}
			if g, err := ReadGenesis(filepath.Join(place, GenesisFile)); err == nil && g.ID() == id {
				return g
			}
		}
	}
	return nil
}

// Encode returns the first files of the lineage that fit in a message. It leaves out a
// cluster that began empty, which leads to no other.
func (l Lineage) Encode(maxFiles, maxBytes int) (texts [][]byte) {
	for _, g := range l[:min(len(l), maxFiles)] {
		text := g.Encode()
		if maxBytes -= len(text); maxBytes < 0 || g.Recovered == nil {
			break
		}
		texts = append(texts, text)
	}
	return texts
}

// DecodeLineage checks each file with its signatures, and that it is the predecessor of the one before.
func DecodeLineage(texts [][]byte) (l Lineage, err error) {
	if len(texts) == 0 {
		return nil, errors.New("the lineage is empty")
	}
	for i, text := range texts {
		g, err := DecodeGenesis(text)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			if id, _ := l[i-1].predecessor(); id != g.ID() {
				return nil, errors.New("the lineage has a genesis from which the one before does not descend")
			}
		}
		l = append(l, g)
	}
	return l, nil
}

// Clusters returns the IDs of the lineage's clusters and of their predecessors. It ends at
// a rehearsal, because a copy and its restores are no successors of the original.
func (l Lineage) Clusters() (ids []wire.Digest) {
	for _, g := range l {
		ids = append(ids, g.ID())
		if g.Recovered != nil && g.Recovered.Rehearsal {
			return ids
		}
	}
	if id, ok := l[len(l)-1].predecessor(); ok {
		ids = append(ids, id)
	}
	return ids
}

// ErrNotLater means that a genesis is a client's own, or older.
var ErrNotLater = errors.New("it was not founded after this client's cluster")

// CheckSuccession says why a client may not leave its cluster for the first of the lineage.
// family lists its cluster and the earlier ones that it knows, and policy is the newest
// that it has verified. The operators that the new genesis names do not count.
func (l Lineage) CheckSuccession(current *Genesis, family []wire.Digest, policy *directory.Policy) error {
	g := l[0]
	if g.Recovered == nil || !g.CreatedAt().After(current.CreatedAt()) {
		return ErrNotLater
	}
	if g.Recovered.Rehearsal {
		return errors.New("it is a rehearsal")
	}
	if !slices.ContainsFunc(l.Clusters(), func(id wire.Digest) bool { return slices.Contains(family, id) }) {
		return errors.New("it is not known to descend from this client's cluster")
	}
	signers, err := g.Recovered.signers(g)
	if err != nil {
		return err
	}
	signers = slices.DeleteFunc(signers, func(key auth.PublicKey) bool { return !slices.Contains(policy.Operators, key) })
	if needed := max(1, policy.Threshold); len(signers) < needed {
		return fmt.Errorf("it needs the signatures of %d of the operators that this client knows, and has %d", needed, len(signers))
	}
	return nil
}

// Continues reports whether a genesis has every write that another cluster has acknowledged.
func (g *Genesis) Continues(old *Genesis) bool {
	id, ok := g.predecessor()
	return ok && id == old.ID() && g.Recovered.Complete
}

// WritePredecessors records in dir the earlier clusters of a lineage. They connect it to older ones, and verify their receipts.
func WritePredecessors(dir string, l Lineage) error {
	for _, g := range l[1:] {
		if err := writePredecessor(dir, g); err != nil {
			return err
		}
	}
	return nil
}

func writePredecessor(dir string, g *Genesis) error {
	place := PredecessorDir(dir, g.ID())
	if err := asowner.MkdirAll(place, 0o700); err != nil {
		return err
	}
	return errors.Join(ReplaceFile(filepath.Join(place, GenesisFile), g.Encode(), 0o644), syncDir(filepath.Dir(place)), syncDir(dir))
}

// Succeed moves the directory of a client or an operator from one cluster to the first of a
// lineage. The rename of the genesis decides: the old cluster's other files do not verify
// under the new one. Its history is kept, so that its receipts can still be checked.
func Succeed(dir string, from *Genesis, to Lineage) error {
	path := filepath.Join(dir, GenesisFile)
	have, err := ReadGenesis(path)
	switch {
	case err != nil:
		return err
	case Exists(dir, FormatFile):
		return fmt.Errorf("%s belongs to a node", dir)
	case have.ID() != from.ID() && have.ID() != to[0].ID():
		return fmt.Errorf("%s belongs to another cluster", dir)
	}
	if err := errors.Join(writePredecessor(dir, from), WritePredecessors(dir, to)); err != nil || have.ID() == to[0].ID() {
		return err
	}
	for _, name := range []string{EpochsFile, DirectoryFile} {
		raw, err := ReadBounded(filepath.Join(dir, name), directory.MaxBytes)
		if err == nil {
			err = ReplaceFile(filepath.Join(PredecessorDir(dir, from.ID()), name), raw, 0o600)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return ReplaceFile(path, to[0].Encode(), 0o644)
}
