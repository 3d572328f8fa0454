package datadir

import (
	"bytes"
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/syncs"
)

var someKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func TestNewWALIsDurable(t *testing.T) {
	w := syncs.TempDir(t)
	noError(t, CreateWAL(w.Dir, wire.Digest{1}, someKey))
	segments, err := filepath.Glob(filepath.Join(w.Dir, WALDir, "*"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("the WAL has the files %v: %v", segments, err)
	}
	if content, err := os.ReadFile(segments[0]); err != nil || !bytes.Contains(content, genesisRecord(wire.Digest{1}, someKey)) {
		t.Errorf("the WAL lacks its first record: %v", err)
	}
	w.RequireDurable(append(segments, filepath.Join(w.Dir, WALDir), w.Dir)...)
}

func TestNewDirectoriesAreDurable(t *testing.T) {
	w := syncs.TempDir(t)
	node, identity := filepath.Join(w.Dir, "node"), filepath.Join(w.Dir, "client")
	noError(t, Create(node, &client.Genesis{}, 0, someKey))
	w.RequireDurable(node, w.Dir)
	noError(t, WriteIdentity(identity, &client.Genesis{}, files.PrivateKey(someKey), new(files.Siblings)))
	w.RequireDurable(identity)
}

func TestSeedsAreDurable(t *testing.T) {
	const group = 2
	base := message.Checkpoint{Seq: 1, Root: wire.Digest{1}}
	for name, plant := range map[string]func(string, uint64, message.Checkpoint, string) error{"copied": WriteSeed, "moved": PlaceSeed} {
		t.Run(name, func(t *testing.T) {
			w := syncs.TempDir(t)
			rows := filepath.Join(w.Dir, RecoveryDir, RowsDir)
			store, err := storage.OpenPebble(storage.Disk(), rows, storage.PebbleOptions{})
			noError(t, err)
			noError(t, store.Close())
			noError(t, os.WriteFile(filepath.Join(rows, "unsynced"), nil, 0o600))

			noError(t, plant(w.Dir, group, base, rows))
			w.RequireDurable(seedDir(w.Dir, group, base), w.Dir)
			if name == "moved" { // a copy's scratch directory is removed after that sync
				w.RequireDurable(filepath.Join(w.Dir, SeedsDir))
			}
			noError(t, AdoptSeed(w.Dir, group, base))
			w.RequireDurable(GroupDir(w.Dir, group), filepath.Join(w.Dir, GroupsDir), w.Dir)
		})
	}
}
