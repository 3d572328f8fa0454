package etcdmigrate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

// sampleDatabase returns a database without a checksum, and the branch page at the root of its keys.
func sampleDatabase(t testing.TB) (file []byte, branch int) {
	path := memberFile(t, func(tx *bbolt.Tx) (err error) {
		for r := int64(2); r < 30 && err == nil; r++ {
			err = putRecord(tx, bucketKeys, revisionKey(r, 0), &mvccpb.KeyValue{Key: []byte("k"), Value: make([]byte, os.Getpagesize()/20), CreateRevision: 2, ModRevision: r, Version: r - 1})
		}
		return err
	})
	s, err := OpenSnapshot(path)
	check(t, err)
	file, err = os.ReadFile(path)
	check(t, err)
	check(t, s.db.View(func(tx *bbolt.Tx) error {
		file, branch = file[:tx.Size()], int(tx.Bucket([]byte(bucketKeys)).Root())
		return nil
	}))
	check(t, s.Close())
	return file, branch
}

// readPatched reads all of a database after overwriting some bytes. Any error must name the damage.
func readPatched(t *testing.T, file []byte, at int, patch []byte) error {
	path, file := filepath.Join(t.TempDir(), "db"), bytes.Clone(file)
	copy(file[at:], patch)
	check(t, os.WriteFile(path, file, 0o600))
	s, err := OpenSnapshot(path)
	if err == nil {
		err = cmp.Or(s.Events(func(kv.Event) error { return nil }), s.Close())
	}
	if err != nil && !strings.Contains(err.Error(), path+" is damaged") {
		t.Errorf("the error does not name the damage: %v", err)
	}
	return err
}

func TestCorruptPages(t *testing.T) {
	file, branch := sampleDatabase(t)
	check(t, readPatched(t, file, 0, nil))
	order, size := binary.NativeEndian, os.Getpagesize()
	child := branch*size + pageHeaderSize + 8
	leaf := int(order.Uint64(file[child:])) * size
	for name, c := range map[string]struct {
		at    int
		patch []byte
	}{
		"zeroed header pages":   {0, make([]byte, 2*size)},
		"zeroed branch":         {branch * size, make([]byte, size)},
		"zeroed leaf":           {leaf, make([]byte, size)},
		"zeroed leaf contents":  {leaf + pageHeaderSize, make([]byte, size-pageHeaderSize)},
		"cycle":                 {child, order.AppendUint64(nil, uint64(branch))},
		"child beyond the file": {child, order.AppendUint64(nil, 1<<30)},
		"key beyond the file":   {leaf + pageHeaderSize + 4, order.AppendUint32(nil, 1<<30)},
		"record without value":  {leaf + pageHeaderSize + 12, make([]byte, 4)},
		"inline bucket":         {bytes.LastIndex(file, []byte(bucketLeases)) + len(bucketLeases) + 16 + 8, []byte{0, 0}},
	} {
		if readPatched(t, file, c.at, c.patch) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzSnapshot(f *testing.F) {
	file, _ := sampleDatabase(f)
	for page := range len(file) / os.Getpagesize() {
		f.Add(uint8(page), uint16(8), []byte{1})
		f.Add(uint8(page), uint16(22), []byte{0xff})
	}
	f.Fuzz(func(t *testing.T, page uint8, offset uint16, patch []byte) {
		allocs.Check(t, len(file), allocs.Default, func() {
			t.Log(readPatched(t, file, (int(page)*os.Getpagesize()+int(offset))%len(file), patch))
		})
	})
}
