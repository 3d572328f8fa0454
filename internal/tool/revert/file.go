package revert

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"runtime"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/disksort"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// Plan is a complete plan in a file, which stays locked against other commands until it is closed.
type Plan struct {
	header  header
	entries int64
	path    string // empty for a preview's, whose file has no name
	file    *os.File
	release func()

	maySplit bool  // not saved
	matched  int64 // not saved
	unused   bool  // it is new, and no run has begun to write it; not saved
}

// Span returns the time whose changes the plan undoes.
func (p *Plan) Span() Span { return p.header.Span }

// Keys returns the number of keys in the plan.
func (p *Plan) Keys() int64 { return p.entries }

// ClientChanges returns how many changes of Span.By a new plan has found, including those that are undone already.
func (p *Plan) ClientChanges() int64 { return p.matched }

// MaySplitTransactions reports whether a new plan can undo a transaction across shards in part,
// because its time is before the upgrade to protocol version 9.
func (p *Plan) MaySplitTransactions() bool { return p.maySplit }

// Close leaves a saved plan for a repetition.
func (p *Plan) Close() { p.release() }

// Remove deletes a saved plan, which finishes or cancels its revert.
func (p *Plan) Remove() error { return asowner.Remove(p.path) }

func (p *Plan) reader() io.Reader { return io.NewSectionReader(p.file, 0, math.MaxInt64) }

// Find opens the unfinished plan of a scope, and returns nil if there is no file at path.
func Find(path string, s Scope) (*Plan, error) {
	named, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if !named.Mode().IsRegular() { // to open a pipe would block
		return nil, advice.Refuse("give another --plan", "%s is not a regular file", path)
	}
	f, err := asowner.Open(path)
	if err != nil {
		return nil, err
	}
	p := &Plan{path: path, file: f, release: func() { _ = f.Close() }} // it was only read
	if err := p.claim(s); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// claim locks and checks a file that Find has opened.
func (p *Plan) claim(s Scope) error {
	locked := files.TryLock(p.file)
	opened, err := p.file.Stat()
	if err != nil {
		return err
	}
	if named, err := os.Stat(p.path); !locked || err != nil || !os.SameFile(opened, named) {
		return busy(p.path)
	}
	p.header, p.entries, err = verify(p.reader())
	switch {
	case errors.Is(err, errNewerFormat):
		return advice.Refuse("finish the revert with that release", "cannot read the plan %s: %v", p.path, errNewerFormat)
	case err != nil:
		return advice.Refuse("put an intact copy there, or move the file away to start a new revert", "%s is not an intact plan of a revert: %v", p.path, err)
	case !p.header.scope().equal(s):
		return p.otherScope()
	case runtime.GOOS != "windows" && opened.Mode().Perm()&0o077 != 0: // whoever can write a plan decides what is written
		return advice.Refuse("if you trust the file, run `chmod 600 "+shell.Path(p.path)+"`", "the plan %s is open to other users", p.path)
	}
	return nil
}

func (p *Plan) otherScope() error {
	return advice.Refuse("name those keys to finish or cancel it, or give another --plan", "%s is the plan of an unfinished revert of %s", p.path, p.header.scope())
}

func busy(path string) error {
	return advice.Refuse("wait until it has ended", "another revert is using the plan %s", path)
}

// create starts the file of a new plan, which commit gives its name. Without a path, it never gets one.
func create(path string) (p *Plan, commit func() error, err error) {
	if p, commit, err = createFile(path); err != nil || path == "" {
		return p, commit, err
	}
	if _, err := os.Lstat(path); err == nil { // another command has saved its plan since Find
		p.Close()
		return nil, nil, busy(path)
	}
	return p, commit, nil
}

// createFile is create for a path that may have a plan, which commit then replaces.
func createFile(path string) (p *Plan, commit func() error, _ error) {
	if path == "" {
		f, release, err := disksort.TempFile(os.TempDir())
		if err != nil {
			return nil, nil, advice.Wrap(err, tempAdvice, "%v", err)
		}
		return &Plan{file: f, release: release}, func() error { return nil }, nil
	}
	partial, err := files.CreatePartial(path)
	if errors.As(err, new(*advice.Error)) {
		return nil, nil, err
	}
	if err != nil {
		return nil, nil, advice.Wrap(err, "give --plan a file in a writable directory", "cannot save the plan: %v", err)
	}
	return &Plan{path: path, file: partial.File, release: partial.Discard}, partial.Commit, nil
}

// rewrite replaces a plan's file with one whose entries update has changed. After an error, the old one stands.
func (p *Plan) rewrite(update func(batch []*entry) error) error {
	next, commit, err := createFile(p.path)
	if err != nil {
		return err
	}
	out := newEncoder(next.file)
	if err = out.write(line{Header: &p.header}); err == nil {
		err = eachBatch(p, func(*entry) bool { return true }, func(batch []*entry) error {
			err := update(batch)
			for i := 0; i < len(batch) && err == nil; i++ {
				err = out.write(line{Entry: batch[i]})
			}
			return err
		})
	}
	if err == nil {
		err = out.seal()
	}
	if err == nil {
		err = commit()
	}
	if err != nil {
		next.Close()
		return fmt.Errorf("cannot update the plan: %w", err)
	}
	p.Close()
	p.file, p.release = next.file, next.release
	return nil
}

// explainWrite adds a next step if planning has failed for its files, usually on a full disk.
func explainWrite(err error, path string) error {
	switch {
	case !errors.As(err, new(*fs.PathError)) || errors.As(err, new(*advice.Error)):
		return err
	case path == "":
		return advice.Wrap(err, tempAdvice, "%v", err)
	}
	return advice.Wrap(err, "free some space, or give --plan a file on another disk", "cannot save the plan, so nothing was reverted: %v", err)
}

const tempAdvice = "set TMPDIR to a writable directory with space for the old values"
