package series

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/storage"
)

const (
	partsDir  = "parts"
	indexFile = "index"
)

var (
	backupName = regexp.MustCompile(`^[0-9]+-[0-9]{8}T[0-9]{6}Z$`)
	partName   = regexp.MustCompile(`^[0-9a-f]+$`)
)

// Series is the directory of a series. Reading it takes no lock and writes nothing.
type Series struct {
	FS  storage.FS
	Dir string
}

// Exists reports whether the directory has a part of a series.
func (s Series) Exists() bool {
	names, _ := s.FS.List(s.Dir)
	return slices.Contains(names, partsDir) || slices.ContainsFunc(names, backupName.MatchString)
}

// Locate interprets a path as a series, for which name is empty, or as one of its backups.
func Locate(fsys storage.FS, path string) (s Series, name string, ok bool) {
	if s = (Series{fsys, path}); s.Exists() {
		return s, "", true
	}
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	absolute, err := filepath.Abs(path)
	name = filepath.Base(absolute)
	return Series{fsys, filepath.Join(path, "..")}, name, err == nil && backupName.MatchString(name)
}

// Names lists the backups, oldest first.
func (s Series) Names() ([]string, error) {
	names, err := s.FS.List(s.Dir)
	names = slices.DeleteFunc(names, func(name string) bool { return !backupName.MatchString(name) })
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(numberOf(a), numberOf(b)), cmp.Compare(a, b)) })
	return names, err
}

// numberOf returns the number that orders a backup, whatever the clocks have said.
func numberOf(name string) uint64 {
	digits, _, _ := strings.Cut(name, "-")
	number, _ := strconv.ParseUint(digits, 10, 63) // the largest, if it is out of range
	return number
}

// FileError names a file that is missing, damaged or unreadable.
type FileError struct {
	Path string
	Err  error
}

func fileError(path string, err error) error { return &FileError{path, err} }

func (e *FileError) Error() string {
	if errors.Is(e.Err, fs.ErrNotExist) {
		return e.Path + " is missing"
	} else if cause, ok := errors.AsType[*fs.PathError](e.Err); ok {
		return fmt.Sprintf("%s cannot be read (%v)", e.Path, cause.Err)
	}
	return fmt.Sprintf("%s %v", e.Path, e.Err)
}

func (e *FileError) Unwrap() error { return e.Err }

// Index reads the index of a backup.
func (s Series) Index(name string) (*Index, error) {
	path := s.FS.PathJoin(s.Dir, name, indexFile)
	var raw bytes.Buffer
	if err := s.copyFile(&raw, path, maxIndexBytes); err != nil {
		return nil, err
	}
	x, err := decodeIndex(raw.Bytes())
	if err != nil {
		return nil, fileError(path, err)
	}
	return x, nil
}

var errSize = errors.New("has the wrong size")

func (s Series) copyFile(to io.Writer, path string, limit int64) error {
	if info, err := s.FS.Stat(path); err != nil {
		return fileError(path, err)
	} else if info.Size() > limit || !info.Mode().IsRegular() {
		return fileError(path, errSize)
	}
	f, err := s.FS.Open(path)
	if err != nil {
		return fileError(path, err)
	}
	_, err = io.Copy(to, io.LimitReader(f, limit))
	if err = cmp.Or(err, f.Close()); err != nil {
		return fileError(path, err)
	}
	return nil
}

func (p Part) name() string { return hex.EncodeToString(p.Digest[:]) }

func (s Series) partPath(p Part) string { return s.FS.PathJoin(s.Dir, partsDir, p.name()) }

// Present returns a FileError unless a part exists and has its size.
func (s Series) Present(p Part) error {
	if info, err := s.FS.Stat(s.partPath(p)); err != nil {
		return fileError(s.partPath(p), err)
	} else if info.Size() != p.Size {
		return fileError(s.partPath(p), errSize)
	}
	return nil
}

// Check returns a FileError unless a part has its digest.
func (s Series) Check(p Part) error { return s.copyPart(io.Discard, p) }

// Content returns a part of at most limit bytes.
func (s Series) Content(p Part, limit int64) ([]byte, error) {
	if p.Size > limit {
		return nil, fileError(s.partPath(p), errSize)
	}
	var raw bytes.Buffer
	err := s.copyPart(&raw, p)
	return raw.Bytes(), err
}

func (s Series) copyPart(to io.Writer, p Part) error {
	sum := sha256.New()
	if err := s.copyFile(io.MultiWriter(to, sum), s.partPath(p), p.Size); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), p.Digest[:]) {
		return fileError(s.partPath(p), errChecksum)
	}
	return nil
}
