package etcdmigrate

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

// TestSnapshotInUse: the database of an etcd that runs is refused, not waited for.
func TestSnapshotInUse(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { check(t, db.Close()) }()
	if _, err := OpenSnapshot(path); err == nil || !strings.Contains(err.Error(), "import etcd --endpoint") {
		t.Errorf("%v", err)
	}
}

// TestDamagedSnapshot: a file that lost its end, or in which a bit flipped, is refused before
// anything of it is restored.
func TestDamagedSnapshot(t *testing.T) {
	path := memberFile(t, func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucketKeys)).Put(revisionKey(2, 0), make([]byte, 100_000))
	})
	member, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(member)
	whole := slices.Concat(member, sum[:])
	flipped := bytes.Clone(whole)
	flipped[len(member)/2] ^= 1
	for name, c := range map[string]struct {
		file []byte
		want string // in the error; empty: there is none
	}{
		"member":  {member, ""},
		"whole":   {whole, ""},
		"flipped": {flipped, "checksum does not match"},
		"cut":     {whole[:len(whole)-1], "checksum does not match"},
		"short":   {whole[:3], "checksum does not match"},
		"blocks":  {whole[:len(member)/2], "truncated"},
		"empty":   {nil, "it is empty"},
	} {
		if err := os.WriteFile(path, c.file, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := OpenSnapshot(path)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil {
			check(t, s.Close())
		}
	}
}

// TestSnapshotWhileForgetting: what etcd was about to forget when the file was made may be
// gone in parts.
func TestSnapshotWhileForgetting(t *testing.T) {
	path := memberFile(t, func(tx *bbolt.Tx) error {
		meta := tx.Bucket([]byte(bucketMeta))
		return errors.Join(meta.Put([]byte(metaCompacted), revisionKey(3, 0)), meta.Put([]byte(metaCompacting), revisionKey(7, 0)))
	})
	s, err := OpenSnapshot(path)
	if err != nil {
		t.Fatal(err)
	}
	check(t, s.Close())
	if s.Compacted != 7 || s.Revision != 7 {
		t.Errorf("compacted up to %d of %d", s.Compacted, s.Revision)
	}
}

// memberFile is the database of an etcd that was stopped.
func memberFile(t testing.TB, fill func(*bbolt.Tx) error) (path string) {
	path = filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		if err := createBuckets(tx); err != nil {
			return err
		}
		return fill(tx)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}
