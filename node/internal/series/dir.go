package series

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// stagingDir has the files of an unfinished backup or prune. Whoever takes the lock deletes it.
const stagingDir = ".staging"

// dir is the Store in which a prefix is a subdirectory, and an object a file.
type dir struct {
	fs   storage.FS
	path string
}

// InDir returns the series in a directory, which need not exist.
func InDir(fsys storage.FS, path string) Series { return Series{store: dir{fsys, path}} }

func (d dir) Path(name string) string { return d.fs.PathJoin(d.path, name) }

func (d dir) List(prefix string) ([]string, error) {
	names, err := d.fs.List(d.Path(prefix))
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, ".") || name == files.LostAndFound }), err
}

func (dir) KeepsDeleted() bool { return false }

func (d dir) Size(name string) (int64, error) {
	info, err := d.fs.Stat(d.Path(name))
	if err != nil {
		return 0, err
	} else if !info.Mode().IsRegular() {
		return 0, errSize
	}
	return info.Size(), nil
}

func (d dir) Open(name string, from, to int64) (io.ReadCloser, error) {
	f, err := d.fs.Open(d.Path(name))
	if err != nil {
		return nil, err
	}
	return filtered{io.NewSectionReader(f, from, to-from), f}, nil
}

func (d dir) Lock(prefixes ...string) (Locked, error) {
	for _, prefix := range prefixes {
		if err := d.create(prefix); err != nil {
			return nil, err
		}
	}
	lock, err := storage.LockDir(d.fs, d.path)
	if err != nil {
		return nil, outcome.Taken(d.path, advice.Refuse("if another backup or prune is running there, repeat the command when it has ended", "cannot lock %s: %w", d.path, err))
	}
	if err := d.fs.RemoveAll(d.Path(stagingDir)); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return &lockedDir{dir: d, lock: lock}, nil
}

func (d dir) create(prefix string) error {
	parent := d.fs.PathDir(d.path)
	before, _ := d.fs.List(d.path) // it may not exist
	if err := d.fs.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	if err := d.fs.MkdirAll(d.Path(prefix), 0o700); err != nil || len(before) > 0 {
		return err
	}
	return storage.SyncDir(d.fs, parent)
}

type lockedDir struct {
	dir
	lock   io.Closer
	staged atomic.Int64 // files so far
}

func (d *lockedDir) staging(name string) string { return d.fs.PathJoin(d.path, stagingDir, name) }

func (d *lockedDir) Stage(fill func(io.Writer) error) (Staged, error) {
	if err := d.fs.MkdirAll(d.staging(""), 0o700); err != nil {
		return "", err
	}
	path := d.staging(strconv.FormatInt(d.staged.Add(1), 10))
	f, err := d.fs.Create(path, "backup")
	if err != nil {
		return "", err
	}
	return Staged(path), cmp.Or(fill(f), f.Sync(), f.Close())
}

// Publish fills a new subdirectory aside, because readers take an empty one for a damaged backup.
func (d *lockedDir) Publish(prefix string, objects map[string]Staged) error {
	into := d.Path(prefix)
	_, err := d.fs.Stat(into)
	isNew := errors.Is(err, fs.ErrNotExist)
	if isNew {
		into = d.staging(prefix)
		err = d.fs.MkdirAll(into, 0o700)
	}
	if err != nil {
		return err
	}
	for name, staged := range objects {
		if err := d.fs.Rename(string(staged), d.fs.PathJoin(into, name)); err != nil {
			return err
		}
	}
	if err := storage.SyncDir(d.fs, into); err != nil {
		return err
	}
	if isNew {
		if err := d.fs.Rename(into, d.Path(prefix)); err != nil {
			return err
		}
	}
	return storage.SyncDir(d.fs, d.path)
}

func (d *lockedDir) Delete(names ...string) error {
	if err := storage.SyncDir(d.fs, d.path); err != nil { // an interrupted call may have renamed a prefix
		return err
	}
	if err := d.fs.RemoveAll(d.staging("")); err != nil {
		return err
	}
	for _, name := range names {
		remove := d.removePrefix
		if strings.Contains(name, "/") {
			remove = d.fs.Remove
		}
		if err := remove(d.Path(name)); err != nil {
			return err
		}
	}
	return nil
}

// removePrefix first renames the subdirectory, which is atomic and needs no free space.
func (d *lockedDir) removePrefix(path string) error {
	if err := d.fs.Rename(path, d.staging("")); err != nil {
		return err
	}
	if err := storage.SyncDir(d.fs, d.path); err != nil {
		return err
	}
	return d.fs.RemoveAll(d.staging(""))
}

func (*lockedDir) Confirm() error { return nil }

func (d *lockedDir) Close() error { return errors.Join(d.fs.RemoveAll(d.staging("")), d.lock.Close()) }
