package series

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"filippo.io/age"

	"github.com/tagma-db/tagma/internal/base/damage"
)

const (
	partsDir  = "parts"
	indexFile = "index"

	// encryptedSuffix ends every prefix of an encrypted series. Releases that know no encryption
	// therefore do not take it for a series, and neither add plain backups to it nor prune it.
	encryptedSuffix = ".age"
)

var (
	backupName = regexp.MustCompile(`^[0-9]+-[0-9]{8}T[0-9]{6}Z(\.age)?$`)
	partName   = regexp.MustCompile(`^[0-9a-f]+$`)
)

// Series is the backups in a Store. Reading it takes no lock and writes nothing.
type Series struct {
	store      Store
	endpoint   string // of a bucket; empty for a directory
	encrypted  bool
	identities []age.Identity // nil unless it is encrypted
}

// Encrypted reports whether the backups are.
func (s Series) Encrypted() bool { return s.encrypted }

// Offsite reports whether the series is in a bucket or encrypted. Working copies must then be kept
// elsewhere, and a backup without a [Cache] is a full copy.
func (s Series) Offsite() bool { return s.encrypted || s.endpoint != "" }

func (s Series) suffix() string {
	if s.encrypted {
		return encryptedSuffix
	}
	return ""
}

func (s Series) parts() string { return partsDir + s.suffix() }

// ofSeries reports whether a prefix is one that a series has.
func ofSeries(name string) bool {
	return strings.TrimSuffix(name, encryptedSuffix) == partsDir || backupName.MatchString(name)
}

func ofEncrypted(name string) bool { return strings.HasSuffix(name, encryptedSuffix) && ofSeries(name) }

// IsPart reports whether an object's name is that of a part.
func IsPart(object string) bool {
	prefix, name, _ := strings.Cut(object, "/")
	return strings.TrimSuffix(prefix, encryptedSuffix) == partsDir && len(name) == 2*sha256.Size && partName.MatchString(name)
}

// ID tells the series from others, also if it is named by a relative path.
func (s Series) ID() (id [8]byte, err error) {
	location := s.endpoint + " " + s.String()
	if s.endpoint == "" {
		location, err = filepath.Abs(s.String())
	}
	sum := sha256.Sum256([]byte(location))
	return [8]byte(sum[:]), err
}

// IsRecord reports whether an object's name is that of the ledger or the succession, each of which replaces its predecessor.
func IsRecord(object string) bool { return object == ledgerObject || object == successionObject }

// String returns where the series is.
func (s Series) String() string { return s.store.Path("") }

// Path returns where one of its backups is.
func (s Series) Path(name string) string { return s.store.Path(name) }

// Exists reports whether the store has a part of a series.
func (s Series) Exists() bool {
	names, _ := s.store.List("")
	return slices.ContainsFunc(names, ofSeries)
}

// Names lists the backups, oldest first.
func (s Series) Names() ([]string, error) {
	names, err := s.store.List("")
	names = slices.DeleteFunc(names, func(name string) bool { return !backupName.MatchString(name) || ofEncrypted(name) != s.encrypted })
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

	part *Part // if it is one whose content was read
}

// fileError blames an object for err, unless that is nil or no fault of the object.
func (s Series) fileError(name string, err error) error {
	if err == nil || StoreFailed(err) {
		return err
	}
	return &FileError{Path: s.store.Path(name), Err: err}
}

func (e *FileError) Error() string {
	if errors.Is(e.Err, fs.ErrNotExist) {
		return e.Path + " is missing"
	} else if cause, ok := errors.AsType[*fs.PathError](e.Err); ok {
		return fmt.Sprintf("%s cannot be read (%v)", e.Path, cause.Err)
	}
	return fmt.Sprintf("%s %v", e.Path, e.Err)
}

func (e *FileError) Unwrap() error { return e.Err }

// Index reads the index of a backup. Without identities, that of an encrypted one is only an outline.
func (s Series) Index(name string) (x *Index, _ error) {
	path := name + "/" + indexFile
	raw, err := readAll(s.openBounded(path, maxIndexBytes))
	if err == nil {
		x, err = decodeIndex(raw)
	}
	if err == nil {
		x, err = s.unseal(name, x)
	}
	return x, s.fileError(path, err)
}

var errSize error = damage.Altered("has the wrong size")
