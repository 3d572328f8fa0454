package storage

import (
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// These methods let root work in another user's directory; see package asowner.

func (d osFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return asowner.Call(asowner.Replace, name, func(name string) (vfs.File, error) { return d.FS.Create(name, category) })
}

func (d osFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return asowner.Call(asowner.Follow, name, func(name string) (vfs.File, error) { return d.FS.Open(name, options...) })
}

func (d osFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	open := func(name string) (vfs.File, error) { return d.FS.OpenReadWrite(name, category, options...) }
	if f, err := asowner.Call(asowner.Follow, name, open); !errors.Is(err, os.ErrNotExist) {
		return f, err
	}
	created, err := asowner.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o666) // where others can plant links, only this creates it
	if err == nil {
		err = created.Close()
	}
	if err != nil {
		return nil, err
	}
	return asowner.Call(asowner.Follow, name, open)
}

func (d osFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := d.Rename(from, to); err != nil {
		return nil, err
	}
	return d.OpenReadWrite(to, category)
}

func (osFS) MkdirAll(dir string, mode os.FileMode) error { return asowner.MkdirAll(dir, mode) }

func (d osFS) Link(from, to string) error   { return asowner.Share(from, to, d.FS.Link) }
func (d osFS) Rename(from, to string) error { return asowner.Move(from, to, d.FS.Rename) }
func (d osFS) Remove(name string) error     { return asowner.Do(asowner.Unlink, name, d.FS.Remove) }
func (d osFS) RemoveAll(name string) error  { return asowner.Do(asowner.Unlink, name, d.FS.RemoveAll) }
