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
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	partsDir  = "parts"
	indexFile = "index"
)

var (
	backupName = regexp.MustCompile(`^[0-9]+-[0-9]{8}T[0-9]{6}Z$`)
	partName   = regexp.MustCompile(`^[0-9a-f]+$`)
)

// Series is the backups in a Store. Reading it takes no lock and writes nothing.
type Series struct{ store Store }

// String returns where the series is.
func (s Series) String() string { return s.store.Path("") }

// Path returns where one of its backups is.
func (s Series) Path(name string) string { return s.store.Path(name) }

// Exists reports whether the store has a part of a series.
func (s Series) Exists() bool {
	names, _ := s.store.List("")
	return slices.Contains(names, partsDir) || slices.ContainsFunc(names, backupName.MatchString)
}

// Names lists the backups, oldest first.
func (s Series) Names() ([]string, error) {
	names, err := s.store.List("")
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

func (s Series) fileError(name string, err error) error { return &FileError{s.store.Path(name), err} }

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
	path := name + "/" + indexFile
	var raw bytes.Buffer
	if err := s.copyFile(&raw, path, maxIndexBytes); err != nil {
		return nil, err
	}
	x, err := decodeIndex(raw.Bytes())
	if err != nil {
		return nil, s.fileError(path, err)
	}
	return x, nil
}

var errSize = errors.New("has the wrong size")

func (s Series) copyFile(to io.Writer, path string, limit int64) error {
	if size, err := s.store.Size(path); err != nil {
		return s.fileError(path, err)
	} else if size > limit {
		return s.fileError(path, errSize)
	}
	f, err := s.store.Open(path)
	if err != nil {
		return s.fileError(path, err)
	}
	_, err = io.Copy(to, io.LimitReader(f, limit))
	if err = cmp.Or(err, f.Close()); err != nil {
		return s.fileError(path, err)
	}
	return nil
}

func (p Part) name() string { return hex.EncodeToString(p.Digest[:]) }

func (p Part) object() string { return partsDir + "/" + p.name() }

// Present returns a FileError unless a part exists and has its size.
func (s Series) Present(p Part) error {
	if size, err := s.store.Size(p.object()); err != nil {
		return s.fileError(p.object(), err)
	} else if size != p.Size {
		return s.fileError(p.object(), errSize)
	}
	return nil
}

// Check returns a FileError unless a part has its digest.
func (s Series) Check(p Part) error { return s.copyPart(io.Discard, p) }

// Content returns a part of at most limit bytes.
func (s Series) Content(p Part, limit int64) ([]byte, error) {
	if p.Size > limit {
		return nil, s.fileError(p.object(), errSize)
	}
	var raw bytes.Buffer
	err := s.copyPart(&raw, p)
	return raw.Bytes(), err
}

func (s Series) copyPart(to io.Writer, p Part) error {
	sum := sha256.New()
	if err := s.copyFile(io.MultiWriter(to, sum), p.object(), p.Size); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), p.Digest[:]) {
		return s.fileError(p.object(), errChecksum)
	}
	return nil
}
