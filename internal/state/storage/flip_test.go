package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestManifestBitFlips turns a bit in each byte of a manifest that begins with tables nobody
// compacted. What opens then has the rows of one moment, also after a compaction.
func TestManifestBitFlips(t *testing.T) {
	fsys, step := NewCrashFS(rand.New(rand.NewPCG(1, 7)).IntN), uint64(0)
	for range 2 { // lives
		r := &PebbleRows{failed: make(chan struct{}), cache: pebble.NewCache(1 << 20), trees: treeFiles{pool: sharedFiles}}
		options := r.options(fsys, small)
		options.DisableAutomaticCompactions = true
		db, err := pebble.Open(rowsDir, options)
		for range 3 {
			step++
			now := binary.BigEndian.AppendUint64(nil, step)
			b := db.NewBatch()
			err = errors.Join(err, b.Set(layoutKey, []byte{layout}, nil), b.Set(appliedKey, now, nil),
				b.Set([]byte{rowPrefix}, now, nil), b.Commit(pebble.NoSync), db.Flush())
		}
		if err = errors.Join(err, db.Close()); err != nil {
			t.Fatal(err)
		}
		r.cache.Unref()
	}
	have, err := pebble.Peek(rowsDir, fsys)
	if err != nil {
		t.Fatal(err)
	}
	opened := 0
	for at := range fsys.Crash().file(t, have.ManifestFilename).disk {
		damaged := fsys.Crash()
		file := damaged.file(t, have.ManifestFilename)
		file.cache[at] ^= 1 << (at % 8)
		file.disk[at] = file.cache[at]
		store, err := OpenPebble(damaged, rowsDir, small)
		if err != nil {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("byte %d: %v", at, err)
			}
			continue
		}
		err = store.db.Compact(t.Context(), []byte{0}, []byte{255}, false)
		row, _ := store.Get(nil)
		if store.Err() == nil {
			opened++
			if err != nil || len(row) != 8 || binary.BigEndian.Uint64(row) != store.Applied() {
				t.Errorf("byte %d: the row of step %x after step %d, %v", at, row, store.Applied(), err)
			}
		}
		store.Close()
	}
	if opened == 0 {
		t.Error("no store opens: this shows nothing")
	}
}

// TestRowsBitFlips turns a bit in up to a thousand random places of the rows' files. A
// start and a look at every row end with the rows as they were or with
// ErrDamaged, on which a node fetches them from the others.
func TestRowsBitFlips(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 6))
	fsys := NewCrashFS(random.IntN)
	model, applied := map[string]string{}, uint64(0)
	states := map[uint64]map[string]string{}
	for range 3 { // lives
		store := mustOpenRows(t, fsys)
		for range 4 {
			for range 300 {
				mutate(random, model, store)
			}
			applied++
			store.Commit(applied)
			states[applied] = maps.Clone(model)
			if _, err := store.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
	}
	names, err := fsys.List(rowsDir)
	if err != nil {
		t.Fatal(err)
	}
	ends := map[string]int{}
	for n := range testenv.Runs(1000) {
		damaged := fsys.Crash()
		var file *crashNode
		var name string
		for file == nil || len(file.disk) == 0 {
			name = names[random.IntN(len(names))]
			file = damaged.file(t, rowsDir+"/"+name)
		}
		at := random.IntN(len(file.disk))
		file.cache[at] ^= 1 << random.IntN(8)
		file.disk[at] = file.cache[at]
		end := "as it was"
		store, err := OpenPebble(damaged, rowsDir, small)
		if err == nil {
			store.Scrub(nil, 1<<30)
			if err = store.Err(); err == nil {
				if store.Applied() != applied {
					end = "earlier"
				}
				alike(t, random, store, states[store.Applied()])
			}
			store.Close()
		}
		if err != nil {
			end = "detected"
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%d: %s, byte %d: %v", n, name, at, err)
			}
		}
		ends[fmt.Sprint(end, " ", strings.TrimLeft(name, "0123456789"))]++
	}
	t.Log(ends)
}
