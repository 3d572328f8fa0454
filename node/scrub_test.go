package node

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// rot changes a byte every now and then in the largest file of a kind.
func rot(t *testing.T, pattern string) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("%s: no file, %v", pattern, err)
	}
	var data []byte
	var largest string
	for _, name := range names {
		if b, err := os.ReadFile(name); err == nil && len(b) > len(data) {
			data, largest = b, name
		}
	}
	for i := len(data) / 4; i < len(data)/2; i += 5003 {
		data[i] ^= 4
	}
	f, err := os.OpenFile(largest, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(data[len(data)/4:len(data)/2], int64(len(data)/4)); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDamageIsMended: a log that rots is written anew by whoever still knows what
// it held, and rows that rot are fetched from the others.
func TestDamageIsMended(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	s := c.open()
	r := rand.New(rand.NewPCG(1, 2))
	want := map[string]string{}
	for i := range 40 {
		value := make([]byte, 20_000)
		for j := range value {
			value[j] = byte(r.Uint32())
		}
		key := fmt.Sprint("k", i)
		want[key] = string(value)
		s.put(key, want[key])
	}
	c.settled(3, 0, 1, 2)
	c.checkpointed(3)
	s.put("more", "") // makes the stable certificate durable
	c.settled(3, 0, 1, 2)
	n := c.nodes[3]
	rot(t, filepath.Join(c.dirs[3], dirLog, "*.segment"))
	var bad *storage.CorruptError
	if err := n.disk.wal.Scrub(); !errors.As(err, &bad) {
		t.Fatalf("a damaged log: %v", err)
	}
	n.disk.scrub(nil, 1<<30)
	n.wake()
	c.until(3, "mended", func(message.Report, host.TransferStats) bool { return !n.disk.walCorrupt.Load() })
	if err := n.disk.wal.Scrub(); err != nil {
		t.Fatal(err)
	}
	c.stop(3)
	rot(t, filepath.Join(c.dirs[3], dirRows, "*.sst"))
	damaged, err := Start(Options{Dir: c.dirs[3]})
	if err == nil {
		damaged.after(0, func() { damaged.disk.scrub(nil, 1<<30); damaged.wake() }) // in turn: a node that ends waits for its own scrub, not for a test's
		err = damaged.Wait()
	}
	if !errors.Is(err, storage.ErrDamaged) {
		t.Fatalf("damaged rows: %v", err)
	}
	c.start(3)
	c.settled(3, 0, 1, 2) // from the others, or from the log if it still goes back to the beginning
	c.stop(3)
	rot(t, filepath.Join(c.dirs[3], dirRows, "*.sst"))
	if damaged, err = Start(Options{Dir: c.dirs[3]}); err == nil {
		for key := range want { // the machine may miss one of them, unless the start has seen it
			s.get(key)
		}
		damaged.Stop()
		err = damaged.Wait()
	}
	if err != nil && !errors.Is(err, storage.ErrDamaged) {
		t.Fatalf("rows that are damaged when they are read: %v", err)
	}
	if err := os.RemoveAll(filepath.Join(c.dirs[3], dirRows)); err != nil { // what was not read is damaged still
		t.Fatal(err)
	}
	c.start(3)
	c.settled(3, 0, 1, 2)
	c.stop(1) // from here on its answers count
	for key, value := range want {
		if s.get(key) != value {
			t.Fatalf("%s has another value", key)
		}
	}
	s.put("after", "repair")
}
