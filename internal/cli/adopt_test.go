package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

// installWatcher notes whether the genesis was installed when the cluster ID was printed.
type installWatcher struct {
	dir             string
	shown, tooEarly bool
}

func (w *installWatcher) Write(text []byte) (int, error) {
	if strings.Contains(string(text), "cluster ID") {
		w.shown, w.tooEarly = true, files.Exists(w.dir, files.GenesisFile)
	}
	return len(text), nil
}

func TestAdoptShowsBeforeItInstalls(t *testing.T) {
	root := t.TempDir()
	dir, genesis := filepath.Join(root, "app"), filepath.Join(root, "genesis.json")
	g, err := founding.Plan("shop", false, []string{"a"})
	if err == nil {
		err = errors.Join(node.CreateCluster(filepath.Join(root, "shop"), g), founding.NewIdentity(dir, &files.Part{Role: directory.ClientKey}))
	}
	if err = errors.Join(err, os.WriteFile(genesis, g.Encode(), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, dryRun := range []bool{true, false} {
		out := &installWatcher{dir: dir}
		err := (&adoption{app: &app{out: out, err: out}, join: true, dryRun: dryRun}).run(genesis, dir)
		if installed := files.Exists(dir, files.GenesisFile); err != nil || !out.shown || out.tooEarly || installed == dryRun {
			t.Errorf("dry run %t: %v, %+v, installed: %t", dryRun, err, out, installed)
		}
	}
}
