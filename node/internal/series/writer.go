package series

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/wire"
)

// Writer changes a series, and keeps other writers out until it is closed.
type Writer struct {
	Series
	locked Locked

	mu     sync.Mutex
	staged map[Part]Staged
}

// Create locks a series, which it creates if the store is new or empty.
func (s Series) Create() (*Writer, error) {
	names, err := s.store.List("")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if len(names) > 0 && !s.Exists() {
		return nil, advice.Refuse("name a new or empty directory", "%s is not a series of incremental backups", s)
	}
	return s.lock(partsDir)
}

// Lock locks a series that exists.
func (s Series) Lock() (*Writer, error) { return s.lock() }

func (s Series) lock(prefixes ...string) (*Writer, error) {
	locked, err := s.store.Lock(prefixes...)
	if err != nil {
		return nil, err
	}
	return &Writer{Series: s, locked: locked, staged: map[Part]Staged{}}, nil
}

// Close discards what was not committed, and releases the lock.
func (w *Writer) Close() error { return w.locked.Close() }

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
	sum, size := sha256.New(), byteCount(0)
	staged, err := w.locked.Stage(func(to io.Writer) error {
		out := bufio.NewWriterSize(io.MultiWriter(sum, &size, to), bufferBytes)
		return cmp.Or(fill(out), out.Flush())
	})
	if err != nil {
		return Part{}, err
	}
	p := Part{wire.Digest(sum.Sum(nil)), int64(size)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.staged[p] = staged
	return p, nil
}

type byteCount int64

func (c *byteCount) Write(b []byte) (int, error) {
	*c += byteCount(len(b))
	return len(b), nil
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
	parts := map[string]Staged{}
	for p, staged := range w.staged {
		parts[p.name()] = staged
		x.Written += p.Size
	}
	raw := x.encode()
	if _, err := decodeIndex(raw); err != nil || len(raw) > maxIndexBytes || !backupName.MatchString(name) {
		return "", advice.Refuse("take a backup without --incremental", "the index of backup %s exceeds what a restore reads", name)
	}
	index, err := w.locked.Stage(writeAll(raw))
	if err != nil {
		return "", err
	}
	if err := w.locked.Publish(partsDir, parts); err != nil {
		return "", err
	}
	clear(w.staged)
	return name, w.locked.Publish(name, map[string]Staged{indexFile: index})
}
