package series

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/session"
)

// Writer changes a series, and keeps other writers out until it is closed.
type Writer struct {
	Series
	locked     Locked
	recipients Recipients
	scrub      *Scrub      // nil before Scrub
	cluster    wire.Digest // whose backups it adds; zero before Admit

	mu     sync.Mutex
	staged map[Part]Staged
}

// Create locks a series, which it creates if the store is new or empty. A series is encrypted
// from its first backup on or never, and its recipients never come from the store.
func (s Series) Create(to Recipients) (*Writer, error) {
	s.encrypted = to.keys != nil
	if err := s.checkKind(); err != nil {
		return nil, err
	}
	w, err := s.lock(s.parts())
	if err != nil {
		return nil, err
	}
	if err := s.checkKind(); err != nil { // another command may have created it meanwhile
		return nil, errors.Join(err, w.Close())
	}
	w.recipients = to
	return w, nil
}

// checkKind fails unless the store is empty or has a series that is encrypted exactly if s is.
func (s Series) checkKind() error {
	switch names, err := s.store.List(""); {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case len(names) > 0 && !slices.ContainsFunc(names, ofSeries):
		return advice.Refuse("name a new or empty directory", "%s is not a series of incremental backups", s)
	case !s.encrypted && slices.ContainsFunc(names, ofEncrypted):
		return advice.Refuse("add --encrypt-to", "%s is encrypted, and this backup would not be", s)
	case s.encrypted && len(names) > 0 && !slices.ContainsFunc(names, ofEncrypted):
		return advice.Refuse("name a new place for the encrypted series, and delete this one later", "%s is not encrypted, so its files would stay readable", s)
	}
	return nil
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
	if p := (Part{sha256.Sum256(content), int64(len(content))}); !w.encrypted && w.Check(p) == nil {
		return p, nil
	}
	return w.stage(writeAll(content))
}

func writeAll(content []byte) func(io.Writer) error {
	return func(to io.Writer) error { _, err := to.Write(content); return err }
}

// stageUnique stages content that marks its own end. In a bucket, random bytes follow it: a prune
// that has lost its lock may still delete an unused part, whose name must never be used again.
func (w *Writer) stageUnique(fill func(io.Writer) error) (Part, error) {
	return w.stage(func(to io.Writer) error {
		if err := fill(to); err != nil || w.endpoint == "" {
			return err
		}
		_, err := io.WriteString(to, rand.Text())
		return err
	})
}

func (w *Writer) stage(fill func(io.Writer) error) (Part, error) {
	sum, size := sha256.New(), byteCount(0)
	staged, err := w.locked.Stage(func(to io.Writer) error {
		out := bufio.NewWriterSize(io.MultiWriter(sum, &size, to), bufferBytes)
		return cmp.Or(w.recipients.encrypt(fill)(out), out.Flush())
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

// nextNumber returns that of the backup which follows those of Names.
func nextNumber(names []string) uint64 {
	if len(names) == 0 {
		return 1
	}
	return numberOf(names[len(names)-1]) + 1
}

// Unstage keeps the parts that have been staged so far out of the next Commit.
func (w *Writer) Unstage() { clear(w.staged) }

// Commit adds a backup to the series, atomically and durably, and returns its name. It sets x.Written.
// It succeeds only after it has read back what it has written.
func (w *Writer) Commit(x *Index) (name string, err error) {
	names, err := w.Names()
	if err != nil {
		return "", err
	}
	name = fmt.Sprintf("%06d-%s%s", nextNumber(names), x.stamp(), w.suffix())
	parts := map[string]Staged{}
	for p, staged := range w.staged {
		parts[p.name()] = staged
		x.Written += p.Size
	}
	stored, err := w.recipients.seal(x)
	if err != nil {
		return "", err
	}
	raw := stored.encode()
	if _, err := decodeIndex(x.encode()); err != nil || len(raw) > maxIndexBytes || !backupName.MatchString(name) {
		return "", advice.Refuse("take a backup without --incremental", "the index of backup %s exceeds what a restore reads", name)
	}
	index, err := w.locked.Stage(writeAll(raw))
	if err != nil {
		return "", err
	}
	if err := w.locked.Publish(w.parts(), parts); err != nil {
		return "", err
	}
	if err := w.readBack(slices.Collect(maps.Keys(w.staged))); err != nil {
		return "", err
	}
	clear(w.staged)
	if err := w.locked.Publish(name, map[string]Staged{indexFile: index}); err != nil {
		return name, err
	}
	if lost := w.locked.Confirm(); lost != nil {
		return name, w.settle(name, x, lost)
	}
	if _, err := w.Index(name); err != nil {
		return name, w.unconfirmed(name, err)
	}
	w.saveScrub()
	return name, nil
}

// explainReadBack explains an error in reading a part that has just been written.
func explainReadBack(err error) error {
	if StoreFailed(err) {
		return err
	}
	return advice.Refuse("check the disk or the store, and repeat the command", "no backup was added, because a new file does not read back: %w", err)
}

// unconfirmed is the error of a backup whose index has been published.
func (w *Writer) unconfirmed(name string, err error) error {
	cause, _ := advice.Split(err)
	return &advice.Error{Outcome: session.OutcomeUnknown, Err: err, Next: "take another backup, and see `tagma backup ls`",
		Cause: fmt.Sprintf("%s was written, but could not be confirmed as complete: %s", w.Path(name), cause)}
}

// settle decides on a backup whose index may have arrived after a prune had taken the lock and
// listed the backups. Under a new lock, the backup stays if it has all its parts, since a prune may
// have kept no other. That is no success: the deletions of a stalled prune may still arrive.
func (w *Writer) settle(name string, x *Index, lost error) error {
	unknown := func(err error) error { return w.unconfirmed(name, err) }
	locked, err := w.store.Lock()
	if err != nil {
		return unknown(err)
	}
	defer func() { _ = locked.Close() }() // such a lock expires
	present, err := w.store.List(w.parts())
	if err != nil {
		return unknown(err)
	}
	if !slices.ContainsFunc(x.Parts(), func(p Part) bool { return !slices.Contains(present, p.name()) }) {
		return unknown(lost)
	}
	if err := locked.Delete(name); err != nil {
		return unknown(err)
	}
	return lost
}
