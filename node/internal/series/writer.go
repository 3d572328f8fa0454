package series

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// stagingDir has the files of an unfinished backup or prune. Whoever takes the lock deletes it.
const stagingDir = ".staging"

// Writer changes a series, and keeps other writers out until it is closed.
type Writer struct {
	Series
	lock io.Closer

	mu     sync.Mutex
	files  int             // that were staged
	staged map[Part]string // the paths of those that are complete
}

// Create locks a series, which it creates if the directory is new or empty.
func (s Series) Create() (*Writer, error) {
	names, err := s.FS.List(s.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	foreign := func(name string) bool { return !strings.HasPrefix(name, ".") && name != files.LostAndFound }
	if !s.Exists() && slices.ContainsFunc(names, foreign) {
		return nil, advice.Refuse("name a new or empty directory", "%s is not a series of incremental backups", s.Dir)
	}
	if err := s.FS.MkdirAll(s.FS.PathDir(s.Dir), 0o755); err != nil {
		return nil, err
	}
	if err := s.FS.MkdirAll(s.FS.PathJoin(s.Dir, partsDir), 0o700); err != nil {
		return nil, err
	}
	if len(names) == 0 {
		if err := storage.SyncDir(s.FS, s.FS.PathDir(s.Dir)); err != nil {
			return nil, err
		}
	}
	return s.Lock()
}

// Lock locks a series that exists.
func (s Series) Lock() (*Writer, error) {
	lock, err := storage.LockDir(s.FS, s.Dir)
	if err != nil {
		return nil, advice.Refuse("if another backup or prune is running there, repeat the command when it has ended", "cannot lock %s: %w", s.Dir, err)
	}
	w := &Writer{Series: s, lock: lock, staged: map[Part]string{}}
	if err := s.FS.RemoveAll(w.staging()); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return w, nil
}

// Close discards what was not committed, and releases the lock.
func (w *Writer) Close() error { return errors.Join(w.FS.RemoveAll(w.staging()), w.lock.Close()) }

func (w *Writer) staging(names ...string) string {
	return w.FS.PathJoin(append([]string{w.Dir, stagingDir}, names...)...)
}

// Put stages a small part, unless the series has it.
func (w *Writer) Put(content []byte) (Part, error) {
	if p := (Part{sha256.Sum256(content), int64(len(content))}); w.Check(p) == nil {
		return p, nil
	}
	return w.stage(writeAll(content))
}

func writeAll(content []byte) func(io.Writer) error {
	return func(to io.Writer) error { _, err := to.Write(content); return err }
}

func (w *Writer) stage(fill func(io.Writer) error) (Part, error) {
	w.mu.Lock()
	w.files++
	path := w.staging(strconv.Itoa(w.files))
	w.mu.Unlock()
	p, err := w.writeFile(path, fill)
	if err == nil {
		w.mu.Lock()
		w.staged[p] = path
		w.mu.Unlock()
	}
	return p, err
}

// writeFile creates a file and its directory, and syncs the file.
func (w *Writer) writeFile(path string, fill func(io.Writer) error) (Part, error) {
	if err := w.FS.MkdirAll(w.FS.PathDir(path), 0o700); err != nil {
		return Part{}, err
	}
	f, err := w.FS.Create(path, "backup")
	if err != nil {
		return Part{}, err
	}
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(sum, f), bufferBytes)
	if err := cmp.Or(fill(out), out.Flush(), f.Sync(), f.Close()); err != nil {
		return Part{}, err
	}
	info, err := w.FS.Stat(path)
	if err != nil {
		return Part{}, err
	}
	return Part{wire.Digest(sum.Sum(nil)), info.Size()}, nil
}

// Commit adds a backup to the series, atomically and durably, and returns its name. It sets x.Written.
func (w *Writer) Commit(x *Index) (name string, err error) {
	names, err := w.Names()
	if err != nil {
		return "", err
	}
	number := uint64(1)
	if len(names) > 0 {
		number += numberOf(names[len(names)-1])
	}
	name = fmt.Sprintf("%06d-%s", number, time.UnixMilli(x.Time).UTC().Format("20060102T150405Z"))
	for p := range w.staged {
		x.Written += p.Size
	}
	raw := x.encode()
	if _, err := decodeIndex(raw); err != nil || len(raw) > maxIndexBytes || !backupName.MatchString(name) {
		return "", advice.Refuse("take a backup without --incremental", "the index of backup %s exceeds what a restore reads", name)
	}
	if _, err := w.writeFile(w.staging(name, indexFile), writeAll(raw)); err != nil {
		return "", err
	}
	for p, path := range w.staged {
		if err := w.FS.Rename(path, w.partPath(p)); err != nil {
			return "", err
		}
	}
	clear(w.staged)
	if err := cmp.Or(storage.SyncDir(w.FS, w.staging(name)), storage.SyncDir(w.FS, w.FS.PathJoin(w.Dir, partsDir)), storage.SyncDir(w.FS, w.Dir)); err != nil {
		return "", err
	}
	if err := w.FS.Rename(w.staging(name), w.FS.PathJoin(w.Dir, name)); err != nil {
		return "", err
	}
	return name, storage.SyncDir(w.FS, w.Dir)
}
