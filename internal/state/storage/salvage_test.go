package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// layeredStore makes a store of three tables that overwrite and delete each other's rows, and a
// tree file. The rows "\x00" and "\x04" are alone in their spaces.
func layeredStore(t testing.TB) (fsys *CrashFS, rows map[string]string, nodes []rowstore.Address) {
	random := rand.New(rand.NewPCG(1, 2))
	fsys, rows = NewCrashFS(random.IntN), map[string]string{}
	r, err := OpenPebble(fsys, rowsDir, PebbleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	b := r.Backend(r, 1<<20).(backend)
	for step := range 6 {
		before, batch := r.Snapshot(), b.NewBatch(0) // the snapshot keeps two versions in one table
		batch.DeleteRange([]byte("\x01010"), []byte("\x01012"))
		maps.DeleteFunc(rows, func(key, _ string) bool { return key >= "\x01010" && key < "\x01012" })
		for i := range 300 {
			key := fmt.Sprintf("\x01%04d", random.IntN(1000))
			if i < 2 {
				key = string(rune(4 * i))
			}
			rows[key] = fmt.Sprint(random.Perm(40))
			batch.Set([]byte(key), []byte(rows[key]))
			if i%50 == 49 {
				delete(rows, key)
				batch.Delete([]byte(key))
			}
		}
		a, err := b.AppendCached(rowstore.Leaves, bytes.Repeat([]byte{1}, BlockSize), nil)
		r.check(err)
		nodes = append(nodes, a)
		batch.SetApplied(uint64(step+1), nil)
		batch.Commit()
		if step%2 == 1 {
			_, err = r.Flush()
		}
		r.check(errors.Join(err, before.Close()))
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	return fsys, rows, nodes
}

// checkSalvage requires a sound store that has lost little, and never hides an outdated lone row.
func checkSalvage(t *testing.T, what string, fsys FS, rows map[string]string, nodes []rowstore.Address, maxRows int) {
	t.Helper()
	if err := Salvage(fsys, rowsDir, "salvaged", small); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	r, err := OpenPebble(fsys, "salvaged", small)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	doubts, marked := r.Peek([]byte(rowstore.DamageKey))
	wrong := maps.Clone(rows)
	r.Scan(nil, []byte(rowstore.DamageKey), func(key, value []byte) bool {
		wrong[string(key)] = ""
		if rows[string(key)] == string(value) {
			delete(wrong, string(key))
		}
		return true
	})
	for key := range wrong {
		if len(key) == 1 && !slices.Contains(doubts, key[0]) {
			t.Errorf("%s: row %q is wrong, and not in doubt", what, key)
		}
	}
	lostNodes := slices.DeleteFunc(slices.Clone(nodes), func(a rowstore.Address) bool {
		_, err := r.trees.Read(a, new([]byte))
		return err == nil
	})
	if err := errors.Join(scrubAll(r), r.Close()); err != nil || !marked || len(wrong) > maxRows || len(lostNodes) > 1 || maxRows == 0 && len(doubts) > 0 {
		t.Errorf("%s: %d wrong rows, %d lost nodes, marked %v, doubts %x, %v", what, len(wrong), len(lostNodes), marked, doubts, err)
	}
}

func filesWith(t testing.TB, fsys FS, suffixes ...string) (paths []string) {
	names, err := fsys.List(rowsDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		if slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) }) {
			paths = append(paths, rowsDir+"/"+name)
		}
	}
	return paths
}

func TestSalvageGoesOnWithoutAMissingTable(t *testing.T) {
	fsys, rows, nodes := layeredStore(t)
	for _, path := range filesWith(t, fsys, ".sst") {
		damaged := fsys.Crash()
		if err := damaged.Remove(path); err != nil {
			t.Fatal(err)
		}
		checkSalvage(t, "without "+path, damaged, rows, nodes, len(rows))
	}
}

// A salvage needs no space for an intact table, and never shares a damaged one with the new store.
func TestSalvageLinksOnlyIntactTables(t *testing.T) {
	const kib = 256 // of each table
	from, to := t.TempDir(), filepath.Join(t.TempDir(), "salvaged")
	r, err := OpenPebble(Disk(), from, PebbleOptions{})
	must(t, err)
	for _, space := range []string{"a", "b"} {
		batch := r.Backend(r, 1).(backend).NewSortedBatch(1 << 20)
		setRandom(batch, space, kib)
		batch.Commit()
	}
	must(t, r.Close())
	largeTables := func(dir string) (tables []os.FileInfo) {
		paths, err := filepath.Glob(filepath.Join(dir, "*.sst"))
		must(t, err)
		for _, path := range paths {
			info, err := os.Stat(path)
			if must(t, err); info.Size() > kib<<10/2 {
				tables = append(tables, info)
			}
		}
		return tables
	}
	old := largeTables(from)
	damaged, err := os.OpenFile(filepath.Join(from, old[1].Name()), os.O_WRONLY, 0)
	must(t, err)
	_, err = damaged.WriteAt(make([]byte, 64), 100)
	must(t, errors.Join(err, damaged.Close()))

	must(t, Salvage(Disk(), from, to, PebbleOptions{}))
	if now := largeTables(to); len(now) != 2 || !os.SameFile(now[0], old[0]) || os.SameFile(now[1], old[1]) {
		t.Errorf("the %d new tables are not a link to the intact one and a copy of the other", len(now))
	}
	r, err = OpenPebble(Disk(), to, PebbleOptions{})
	must(t, err)
	for key, want := range map[string]bool{"a00000": true, "a00255": true, "b00000": false, "b00255": true} {
		if _, found := r.Peek([]byte(key)); found != want {
			t.Errorf("row %s is found: %t", key, found)
		}
	}
	must(t, errors.Join(scrubAll(r), r.Close()))
}

const rowsPerBlock = 45 // of a layeredStore, at most

func TestSalvageLosesOnlyTheDamagedBlock(t *testing.T) {
	fsys, rows, nodes := layeredStore(t)
	checkSalvage(t, "no damage", fsys.Crash(), rows, nodes, 0)
	random := rand.New(rand.NewPCG(3, 4))
	for _, path := range filesWith(t, fsys, ".sst", treeSuffix) {
		size := len(fsys.file(t, path).disk)
		cases := [][]int{{10}, {size - 1}, {size - 2000, size - 1}} // the first block, the footer, and more than that
		if strings.HasSuffix(path, ".sst") {
			cases = append(cases, []int{10, size - 1})
		}
		for range testenv.Runs(20) {
			cases = append(cases, []int{random.IntN(size)}, []int{size - 1 - random.IntN(2000)})
		}
		for _, offsets := range cases {
			damaged := fsys.Crash()
			for _, at := range offsets {
				flipOnDisk(damaged.file(t, path), at)
			}
			checkSalvage(t, fmt.Sprint(path, offsets), damaged, rows, nodes, len(offsets)*rowsPerBlock)
		}
	}
}

func flipOnDisk(file *crashNode, at int) {
	file.cache[at] ^= 1
	file.disk[at] = file.cache[at]
}

// Only damage to the manifest's last record looks like a torn write.
func TestSalvageWithoutAManifest(t *testing.T) {
	fsys, rows, nodes := layeredStore(t)
	have, err := pebble.Peek(rowsDir, fsys)
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(fsys.file(t, have.ManifestFilename).disk)*2/3; at += 15 {
		damaged := fsys.Crash()
		flipOnDisk(damaged.file(t, have.ManifestFilename), at)
		if _, err := OpenPebble(damaged, rowsDir, small); !errors.Is(err, ErrDamaged) {
			t.Fatalf("byte %d: %v", at, err)
		}
		checkSalvage(t, fmt.Sprint("byte ", at), damaged, rows, nodes, 1)
	}
}

func TestUnreadableSectorsAreDamage(t *testing.T) {
	fsys, rows, nodes := layeredStore(t)
	for _, path := range filesWith(t, fsys, ".sst", treeSuffix) {
		for _, at := range []int{2 * BlockSize, len(fsys.file(t, path).disk) - 1} {
			disk := withBadSectors(t, fsys.Crash(), path, int64(at))
			r, err := OpenPebble(disk, rowsDir, small)
			if err == nil {
				r.Scan(nil, nil, func(_, _ []byte) bool { return true })
				for _, a := range nodes {
					_, err := r.trees.Read(a, new([]byte))
					r.check(err)
				}
				err = r.Close()
			}
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("%s at %d: %v", path, at, err)
			}
			checkSalvage(t, fmt.Sprint(path, " at ", at), disk, rows, nodes, 3*rowsPerBlock)
		}
	}
}

func TestUnreadableManifestIsDamage(t *testing.T) {
	fsys, rows, nodes := layeredStore(t)
	have, err := pebble.Peek(rowsDir, fsys)
	if err != nil {
		t.Fatal(err)
	}
	disk := errorfs.Wrap(fsys.Crash(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if reads := op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt; reads && op.Path == have.ManifestFilename {
			return syscall.EIO
		}
		return nil
	}))
	if _, err := OpenPebble(disk, rowsDir, small); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	checkSalvage(t, "an unreadable manifest", disk, rows, nodes, 1)
}

// Whatever overwrites a part of a table, only rows that the table had come out of it.
func FuzzDamagedTable(f *testing.F) {
	fsys, _, _ := layeredStore(f)
	var table bytes.Buffer
	if _, _, err := copyReadable(&table, fsys, filesWith(f, fsys, ".sst")[0]); err != nil {
		f.Fatal(err)
	}
	read := func(content []byte) map[string]string {
		rows := map[string]string{}
		for points := range openDamagedTable(content, new(PebbleRows).options(fsys, small)).blocks {
			for _, p := range points {
				rows[string(p.key)] = string(p.value)
			}
		}
		return rows
	}
	want := read(table.Bytes())
	f.Add(uint32(100), []byte("damage"))
	f.Add(uint32(table.Len()-40), make([]byte, 8))
	f.Fuzz(func(t *testing.T, at uint32, damage []byte) {
		content := bytes.Clone(table.Bytes())
		copy(content[at%uint32(len(content)):], damage)
		allocs.Check(t, len(content), allocs.Limit{Fixed: 1 << 20, PerByte: 32}, func() { read(content) })
		for key, value := range read(content) {
			if original, ok := want[key]; !ok || value != original {
				t.Fatalf("row %q is %q", key, value)
			}
		}
	})
}
