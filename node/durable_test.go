package node

import (
	"crypto/ed25519"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/syncs"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// If the next key came back after a power loss, the node would adopt it again, and forget its votes.
func TestAdoptedKeyIsDurable(t *testing.T) {
	w, next := syncs.TempDir(t), ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	noError(t, files.WriteKey(filepath.Join(w.Dir, fileNextKey), next))
	f := folder{&datadir.Dir{Path: w.Dir, Genesis: &client.Genesis{}}}
	noError(t, f.adoptKey(next))
	w.RequireDurable(w.Dir, filepath.Join(w.Dir, dirLog))
}

func TestDiscardedDataStaysAway(t *testing.T) {
	w := syncs.TempDir(t)
	d := &disk{fsys: storage.Disk(), dir: w.Dir, log: slog.New(slog.DiscardHandler)}
	noError(t, os.Mkdir(filepath.Join(d.dir, dirLog), 0o700))
	if !d.setAside(d.dir, dirLog, dirForgetful) {
		t.Fatal("the WAL is not set aside")
	}
	w.RequireDurable(d.dir)

	noError(t, os.MkdirAll(datadir.GroupDir(d.dir, 1), 0o700))
	noError(t, d.removeStore(1))
	w.RequireDurable(filepath.Join(d.dir, datadir.GroupsDir))
	noError(t, d.close())
}
