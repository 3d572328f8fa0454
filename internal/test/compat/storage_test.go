package compat

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// copyRows copies a node's store to a crashable file system.
func copyRows(t *testing.T, dir string) *storage.CrashFS {
	disk := storage.NewCrashFS(rand.New(rand.NewPCG(1, 1)).IntN)
	files := must(storage.OpenFiles(disk, "rows"))
	for _, entry := range must(os.ReadDir(filepath.Join(dir, "rows"))) {
		check(t, files.Write(entry.Name(), must(os.ReadFile(filepath.Join(dir, "rows", entry.Name())))))
	}
	return disk
}

// offline returns what is needed, apart from the store, to replay a node's WAL.
func offline(t *testing.T, dir string) (host.Options, host.Recovery) {
	var records [][]byte
	log := must(storage.OpenLog(storage.LogOptions{FS: storage.Disk(), Dir: filepath.Join(dir, "log")}, false, func(_ uint64, record []byte) error {
		records = append(records, bytes.Clone(record))
		return nil
	}))
	check(t, log.Close(false))
	g := must(client.ReadGenesis(filepath.Join(dir, client.GenesisFile)))
	o := host.Options{Config: must(g.Config()), First: must(g.First()), Rules: must(g.Rules()), Verifier: auth.Ed25519{},
		Machine: kv.Machine{}, Sessions: host.DefaultSessions(), Allowed: func(auth.PublicKey) bool { return true }}
	return o, host.Recovery{Boot: 1, Next: 1, Records: func(yield func([]byte) error) (err error) {
		for _, record := range records[1:] { // the first names the node
			err = errors.Join(err, yield(record))
		}
		return err
	}}
}

func TestFixturesMigrateWithACrashAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, f := range []Fixture{Clean, Killed, Replaced} {
		dir := filepath.Join(Unpack(t, f), "node-2")
		disk := copyRows(t, dir)
		o, log := offline(t, dir)
		open := func(fsys storage.FS) *storage.PebbleRows {
			rows := must(storage.OpenPebble(fsys, "rows", storage.PebbleOptions{}))
			o.Store = rows
			return rows
		}
		// state compares the roots with those that the release signed, and each row with the last.
		state := func(fsys storage.FS) message.Checkpoint {
			rows := open(fsys)
			replica := must(host.OpenRemains(o, log))
			last := must(replica.Seal())
			check(t, replica.Check())
			replica.Close()
			check(t, rows.Close())
			return last
		}
		want, step := state(disk.Crash()), 0
		for failed := storage.ErrPowerCut; failed != nil; {
			fsys := disk.Crash()
			rows := open(fsys)
			step++
			fsys.CutPower(step)
			if _, failed = host.Replay(o, log); failed == nil {
				_, failed = rows.Flush()
			}
			if err := errors.Join(failed, rows.Close()); err != nil && !errors.Is(err, storage.ErrPowerCut) {
				t.Fatalf("%s, step %d: %v", f, step, err)
			}
			if got := state(fsys.Crash()); got != want || got.Seq == 0 {
				t.Fatalf("%s, step %d: got %v, want %v", f, step, got, want)
			}
		}
		t.Logf("%s: %d steps", f, step)
	}
}
