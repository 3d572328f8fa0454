package files

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/wire"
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
// can make up any other. It leaves out other rehearsals, and whatever it cannot read.
func ReadRecords(restored wire.Digest, operator string, nodes ...string) (all Records) {
	trusted := recordPlaces(operator)
	for i, place := range slices.Concat(trusted, recordPlaces(nodes...)) {
		g, known, err := ReadKnown(place)
		if err != nil || known.Version == 0 {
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
	return all
}

func recordPlaces(dirs ...string) (places []string) {
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		places = append(places, dir)
		earlier, _ := os.ReadDir(filepath.Join(dir, PredecessorsDir)) // most directories have none
		for _, e := range earlier {
			places = append(places, filepath.Join(dir, PredecessorsDir, e.Name()))
		}
	}
	return places
}

// Retired reports whether any of the clusters has revoked or removed a key.
func (all Records) Retired(key auth.PublicKey) bool {
	return slices.ContainsFunc(all, func(r Record) bool { return r.Key(key).Retired })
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
