package recovery

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// installation gives the directories of a recovered cluster their genesis and first state.
type installation struct {
	first    firstState
	genesis  *client.Genesis
	founding *directory.Founding
	lineage  files.Lineage
	evidence *evidenceCarrier // nil unless it is a migration
	siblings files.Siblings   // the directories of clients and operators
	nodes    []newNode        // that have the genesis, and await their states
}

// newNode is the directory of a node, and those of its groups that start from a state.
type newNode struct {
	dir    string
	groups []directory.FoundingGroup
}

// install completes parent and the directories in it, as far as the genesis lists their
// keys and they belong to no other cluster. It can be repeated after a failure.
func (w *clusterWriter) install(ctx context.Context, parent string, g *client.Genesis) error {
	entries, err := os.ReadDir(parent)
	if err != nil {
		return err
	}
	x := &installation{first: w.state, genesis: g, lineage: w.lineage(g)}
	if x.founding, err = files.Founding(g); err != nil {
		return err
	}
	if w.to.Migrate {
		x.evidence = &evidenceCarrier{w.state, x.founding, w.to.Pardoned}
	}
	w.steps.report("writing the directories of the new nodes")
	names := []string{"."}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	for _, name := range names {
		if done, err := x.complete(filepath.Join(parent, name)); err != nil {
			return err
		} else if done {
			w.result.Installed = append(w.result.Installed, name)
		}
	}
	if err := x.giveStates(context.WithoutCancel(ctx)); err != nil { // an installation that has begun is finished
		return err
	}
	w.noteCreated(g)
	if w.result.Installed == nil {
		return advice.Refuse("name the directory from --propose, or a node's from `tagma keygen`", "%s has none of the new cluster's nodes", parent)
	}
	return nil
}

// noteCreated enters the new cluster in the result.
func (w *clusterWriter) noteCreated(g *client.Genesis) {
	w.result.Created, w.result.KeptKeys = g, w.state.keptKeys(g)
	w.result.FormerAddresses = slices.Sorted(maps.Keys(w.state.lastAt()))
}

// complete reports whether a directory is one of the new cluster's.
func (x *installation) complete(dir string) (bool, error) {
	if !files.HasKey(dir) {
		return false, nil
	}
	key, err := files.OpenKey(dir)
	if err != nil {
		return false, err
	}
	_, unused := os.Stat(filepath.Join(dir, files.GenesisFile))
	switch part, id := files.Listed(x.genesis, key.Public().String()); {
	case id >= 0:
		return true, x.addNode(dir, id)
	case part.Role != directory.Unknown && unused != nil:
		return true, x.writeGenesis(dir)
	}
	return false, nil
}

func (x *installation) writeGenesis(dir string) error {
	x.siblings.Count = len(x.genesis.Clients)
	return x.siblings.Fill(dir, func() error { return files.WriteFile(filepath.Join(dir, files.GenesisFile), x.genesis.Encode(), 0o644) })
}

// addNode gives a node the genesis.
func (x *installation) addNode(dir string, id int) error {
	if err := datadir.Adopt(dir, x.genesis); err != nil {
		return err
	}
	if err := errors.Join(x.first.Stamp(dir), files.WritePredecessors(dir, x.lineage)); err != nil {
		return err
	}
	if x.evidence != nil {
		if err := x.evidence.carry(dir, id); err != nil {
			return err
		}
	}
	groups := slices.DeleteFunc(slices.Clone(x.founding.Groups), func(g directory.FoundingGroup) bool { return g.Base.Seq == 0 || !slices.Contains(g.Nodes, id) })
	x.nodes = append(x.nodes, newNode{dir, groups})
	return nil
}

// giveStates gives the nodes the states of their groups. It overwrites no store.
func (x *installation) giveStates(ctx context.Context) error {
	var copies []func() error
	for _, n := range x.nodes {
		for _, g := range n.groups {
			copies = append(copies, func() error { return datadir.WriteSeed(n.dir, g.ID, g.Base, x.first.Part(g.ID).Store.Path()) })
		}
	}
	if err := jobs.Each(ctx, jobs.Install, len(copies), func(_ context.Context, i int) error { return copies[i]() }); err != nil {
		return err
	}
	for _, n := range x.nodes {
		if err := n.adoptSeeds(); err != nil {
			return err
		}
	}
	return nil
}

func (n newNode) adoptSeeds() error {
	lock, err := storage.LockDir(storage.Disk(), n.dir)
	if err != nil {
		return advice.Refuse("stop it, and repeat the command", "the node in %s is running: %w", n.dir, err)
	}
	for _, g := range n.groups {
		err = cmp.Or(err, datadir.AdoptSeed(n.dir, g.ID, g.Base))
	}
	return errors.Join(err, lock.Close())
}
