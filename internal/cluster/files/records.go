package files

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Record is a verified copy of one cluster's directory.
type Record struct {
	Genesis *Genesis
	*directory.Copy
}

// Records has the newest known Record of each cluster, in the order of their founding. A backup
// may be older than a revocation, so a restore consults them, and hands them on.
type Records []Record

// ReadRecords returns what an operator's directory records of its cluster and of earlier ones, for the
// restore of a cluster. Nodes' directories count only for the restored cluster, because a faulty node
// can make up any other. It leaves out other rehearsals, and fails if a record of the operator is damaged.
func ReadRecords(restored wire.Digest, operator string, nodes ...string) (all Records, _ error) {
	trusted := recordPlaces(operator)
	for i, place := range slices.Concat(trusted, recordPlaces(nodes...)) {
		g, known, err := readRecord(place, trusted)
		if err != nil && i < len(trusted) {
			return nil, advice.Refuse("copy its files back, use another operator's directory, or give that record up by deleting "+filepath.Join(place, DirectoryFile),
				"the record of revoked keys in %s is unreadable, so they could return: %w", place, err)
		} else if err != nil || known == nil || known.Redacted {
			continue
		}
		id := g.ID()
		switch at := slices.IndexFunc(all, func(r Record) bool { return r.Genesis.ID() == id }); {
		case id != restored && (i >= len(trusted) || g.Recovered != nil && g.Recovered.Rehearsal):
		case at < 0:
			all = append(all, Record{g, known})
		case known.Version > all[at].Version:
			all[at].Copy = known
		}
	}
	slices.SortStableFunc(all, func(a, b Record) int { return a.Genesis.CreatedAt().Compare(b.Genesis.CreatedAt()) })
	return all, nil
}

// readRecord returns a nil copy if a place has no record. Unlike ReadKnown, it does not take damage
// for that, and needs no file of epochs. A directory that has followed a restore may still have
// the intact file of an earlier cluster, whose genesis is in one of the other places.
func readRecord(place string, others []string) (*Genesis, *directory.Copy, error) {
	g, known, err := ReadKnown(place)
	if err == nil && known.Version > 0 {
		return g, known, nil
	}
	raw, unread := ReadBounded(filepath.Join(place, DirectoryFile), directory.MaxBytes)
	if errors.Is(unread, fs.ErrNotExist) {
		return nil, nil, nil
	}
	var saved directory.Update
	if err := cmp.Or(err, unread, codec.Decode(raw, &saved)); err != nil {
		return nil, nil, err
	}
	var first error
	for _, place := range slices.Concat([]string{place}, others) {
		if g, known, err = verifyRecord(place, &saved); err == nil {
			return g, known, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, nil, fmt.Errorf("the file %s is corrupt, or %s has changed: %w", DirectoryFile, GenesisFile, first)
}

// verifyRecord checks a saved directory against the genesis of a place. The copy is nil if nothing was saved.
func verifyRecord(place string, saved *directory.Update) (*Genesis, *directory.Copy, error) {
	g, err := ReadGenesis(filepath.Join(place, GenesisFile))
	if err != nil {
		return nil, nil, err
	}
	known, err := FirstDirectory(g, nil)
	if err != nil {
		return nil, nil, err
	}
	if err := known.Load(saved); err != nil || known.Version == 0 {
		return nil, nil, err
	}
	return g, known, nil
}

func recordPlaces(dirs ...string) (places []string) {
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		places = append(places, dir)
		earlier, _ := os.ReadDir(filepath.Join(dir, PredecessorsDir)) // most directories have none
		for _, e := range earlier {
			if !e.Type().IsRegular() {
				places = append(places, filepath.Join(dir, PredecessorsDir, e.Name()))
			}
		}
	}
	return places
}

// Retired reports whether any of the clusters has revoked or removed a key.
func (all Records) Retired(key auth.PublicKey) bool {
	return slices.ContainsFunc(all, func(r Record) bool { return r.Key(key).Retired })
}

// Remaining returns the operators that have not been removed.
func (all Records) Remaining(operators []directory.Operator) []directory.Operator {
	return slices.DeleteFunc(slices.Clone(operators), func(o directory.Operator) bool { return all.Retired(o.Key) })
}

// Approvers is Remaining, unless those are too few to approve a new cluster. Nodes accept a state only
// from the threshold of its own operators, so a backup would otherwise be lost.
func (all Records) Approvers(operators []directory.Operator, threshold int) []directory.Operator {
	if remaining := all.Remaining(operators); len(remaining) >= threshold {
		return remaining
	}
	return operators
}

// Write adds the records to the predecessors of a new directory.
func (all Records) Write(dir string) error {
	for _, r := range all {
		place := PredecessorDir(dir, r.Genesis.ID())
		if err := cmp.Or(writePredecessor(dir, r.Genesis), WriteEpochs(place, r.Epoch.Chain), WriteDirectory(place, r.Export())); err != nil {
			return err
		}
	}
	return nil
}
