package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// inRow changes some put's row in the backup in a folder.
func inRow(change func(rows *storage.PebbleRows, key, value []byte)) func(dir string) error {
	return func(dir string) error {
		rows, err := storage.OpenPebble(storage.Disk(), filepath.Join(dir, dirRows), storage.PebbleOptions{})
		if err != nil {
			return err
		}
		var key, value []byte
		rows.Scan([]byte{1}, []byte{2}, func(k, v []byte) bool {
			key, value = append(key[:0], k...), append(value[:0], v...)
			return len(v) < 100
		})
		change(rows, key, value)
		rows.Commit(rows.Applied())
		if _, err := rows.Flush(); err != nil {
			return err
		}
		return rows.Close()
	}
}

// TestBackup: one node's backup is proven, and whatever is changed in it is found.
func TestBackup(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	s := c.open()
	for i := range 300 { // past two checkpoints
		s.do(kv.Put{Key: []byte{byte(i)}, Value: make([]byte, i)})
	}
	to := filepath.Join(t.TempDir(), "backup")
	if _, err := WriteBackup(nil, c.dirs[2], to); err == nil || !strings.Contains(err.Error(), "stop this node") {
		t.Fatalf("a backup of a node that runs: %v", err)
	}
	c.until(2, "past a checkpoint", func(r message.Report, _ host.TransferStats) bool { return r.Stable >= 256 })
	c.stop(2)
	if _, err := WriteBackup(nil, c.dirs[2], to); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(to, dirLog)); !os.IsNotExist(err) {
		t.Errorf("the backup has the WAL, which nobody has certified: %v", err)
	}
	made, err := OpenBackup(to, t.TempDir())
	if err != nil || made.State.Seq < 128 {
		t.Fatalf("slot %d: %v", made.State.Seq, err)
	}

	for name, change := range map[string]func(dir string) error{
		"another value": inRow(func(rows *storage.PebbleRows, key, value []byte) { rows.Set(key, append(value[:len(value)-1], 'x')) }),
		"a row more":    inRow(func(rows *storage.PebbleRows, key, value []byte) { rows.Set(append(key, 0), value) }),
		"a row less":    inRow(func(rows *storage.PebbleRows, key, _ []byte) { rows.Delete(key) }),
		"a certificate cut short": func(dir string) error {
			path := filepath.Join(dir, "stable")
			raw, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return os.WriteFile(path, raw[:len(raw)-1], 0o644)
		},
		"another signature": func(dir string) error {
			path := filepath.Join(dir, "stable")
			raw, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			raw[len(raw)-1] ^= 1
			return os.WriteFile(path, raw, 0o644)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := datadir.CopyDir(filepath.Join(dir, "b"), to); err != nil {
				t.Fatal(err)
			}
			if err := change(filepath.Join(dir, "b")); err != nil {
				t.Fatal(err)
			}
			if _, err := OpenBackup(filepath.Join(dir, "b"), t.TempDir()); err == nil || !strings.Contains(err.Error(), "take another") {
				t.Errorf("it is believed: %v", err)
			}
		})
	}
}
