package asowner

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Access says what an operation does with the last component of its path.
type Access int

// The kinds of access.
const (
	Follow   Access = iota // opens it, or what it links to; only OpenFile can also create that
	noFollow               // opens it unless it is a link
	Replace                // creates it without following a link, and may first remove what has that name
	Unlink                 // removes or renames it
)

// Call is Do for an operation that has a result.
func Call[T any](access Access, path string, op func(path string) (T, error)) (result T, err error) {
	err = Do(access, path, func(path string) (err error) {
		result, err = op(path)
		return err
	})
	return result, err
}

// Open is like os.Open.
func Open(path string) (*os.File, error) { return OpenFile(path, os.O_RDONLY, 0) }

// Create is like os.Create.
func Create(path string) (*os.File, error) {
	return OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666)
}

// ReadFile is like os.ReadFile.
func ReadFile(path string) ([]byte, error) { return Call(Follow, path, os.ReadFile) }

// Mkdir is like os.Mkdir.
func Mkdir(path string, mode fs.FileMode) error {
	return Do(Replace, path, func(path string) error { return os.Mkdir(path, mode) })
}

// MkdirAll is like os.MkdirAll.
func MkdirAll(path string, mode fs.FileMode) error {
	all := func() error { return Do(Follow, path, func(path string) error { return os.MkdirAll(path, mode) }) }
	parent, name := filepath.Split(strings.TrimRight(path, "/"))
	err := all()
	if !errors.Is(err, fs.ErrNotExist) || name == "" || path == "." {
		return err
	}
	// Where others can plant links, root walks the path again for each directory that it adds.
	if err := MkdirAll(cmp.Or(parent, "."), mode); err != nil {
		return err
	}
	if err := Mkdir(path, mode); !errors.Is(err, fs.ErrExist) || all() != nil {
		return err
	}
	return nil
}

// Chmod is like os.Chmod.
func Chmod(path string, mode fs.FileMode) error {
	return Do(Follow, path, func(path string) error { return os.Chmod(path, mode) })
}

// Remove is like os.Remove.
func Remove(path string) error { return Do(Unlink, path, os.Remove) }

// RemoveAll is like os.RemoveAll.
func RemoveAll(path string) error {
	defer forget(path)
	return Do(Unlink, path, os.RemoveAll)
}

// Rename is like os.Rename. What root moves out of a directory from MkdirTemp into another user's becomes that user's.
func Rename(from, to string) error { return Move(from, to, os.Rename) }

// Link is like os.Link, but root makes no link between the directories of two users. The caller copies the file then.
func Link(from, to string) error { return Share(from, to, os.Link) }

func temporaryName(dir, prefix string) string { return filepath.Join(dir, prefix+rand.Text()[:16]) }

// CreateTemp creates a private file in dir whose name is prefix and a random suffix.
func CreateTemp(dir, prefix string) (*os.File, error) {
	return OpenFile(temporaryName(dir, prefix), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// MkdirTemp creates a private directory in dir whose name is prefix and a random suffix. Unlike
// other new directories it belongs to this process, because it may hold what dir's owner must not
// read or change, such as a decrypted backup. If somebody replaces it, root's operations in it fail.
// The caller ends its use with RemoveAll or Rename.
func MkdirTemp(dir, prefix string) (string, error) {
	path := temporaryName(dir, prefix)
	return path, mkdirPrivate(path)
}

// DirFS is like os.DirFS. It cannot read links, so CopyFS makes none that root would own.
type DirFS string

// Open implements fs.FS.
func (dir DirFS) Open(name string) (fs.File, error) {
	f, err := Open(filepath.Join(string(dir), filepath.FromSlash(name)))
	if err != nil {
		return nil, err
	}
	return f, nil
}

// CopyFS copies directories and regular files into dir, and refuses anything else. It overwrites no file.
func CopyFS(dir string, from fs.FS) error {
	return fs.WalkDir(from, ".", func(name string, entry fs.DirEntry, err error) error {
		switch to := filepath.Join(dir, filepath.FromSlash(name)); {
		case err != nil:
			return err
		case entry.IsDir():
			return MkdirAll(to, 0o777)
		case entry.Type().IsRegular():
			return copyFile(to, from, name)
		}
		return &fs.PathError{Op: "copy", Path: name, Err: errors.New("not a regular file")}
	})
}

func copyFile(to string, from fs.FS, name string) error {
	source, err := from.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // it was only read
	f, err := OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, source)
	return errors.Join(err, f.Close())
}
