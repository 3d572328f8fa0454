package asowner

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// Give passes a tree in a directory from MkdirTemp to the owner of dir, which it is about to replace.
func Give(tree, dir string) error {
	target, err := resolve(Replace, filepath.Join(dir, "entry"))
	if err != nil {
		return err
	}
	defer target.close()
	return at(Unlink, tree, func(source *place) error { return source.give(target.owner) })
}

// give passes on what root has in a directory from MkdirTemp. Anywhere else, another user could have chosen what
// that is. A root that would lose its own access, and so could not even rename the tree, keeps it.
func (p *place) give(to user) error {
	if to == root || p.within == nil || p.actor != root || p.owner != root || !hasCapabilities(unix.CAP_DAC_OVERRIDE) {
		return nil
	}
	return p.explain(p.within.give(p.path(), to))
}

// give changes the owner of root's files in a tree. A directory comes after its entries, so that
// its new owner cannot replace them meanwhile.
func (t *temporary) give(path string, to user) error {
	var stat unix.Stat_t
	if unix.Lstat(path, &stat) != nil || stat.Uid != 0 {
		return nil // the operation that follows reports a missing file
	}
	if heir, reserved := t.reserved.Load(stat.Ino); reserved && heir != to.uid {
		return nil
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFDIR {
		entries, err := os.ReadDir(path)
		for _, e := range entries {
			err = cmp.Or(err, t.give(filepath.Join(path, e.Name()), to))
		}
		if err != nil {
			return err
		}
	}
	if err := os.Lchown(path, to.uid, to.gid); !errors.Is(err, syscall.EPERM) && !errors.Is(err, syscall.EINVAL) {
		return err
	}
	return nil // the file system has no owners, or this root may not change them
}

// uidOf returns the owner of a file, or root for nil.
func uidOf(file fs.FileInfo) int {
	if file == nil {
		return 0
	}
	return int(file.Sys().(*syscall.Stat_t).Uid)
}

// Reserve prepares dir for a copy of a secret file, which only that file's owner may get. Within a directory from
// MkdirTemp, dir then stays root's when its tree is given to anybody else. Where the copy would belong to another
// user at once, Reserve fails.
func Reserve(dir string, secret fs.FileInfo) error {
	p, err := resolve(Follow, dir)
	if err != nil {
		return err
	}
	defer p.close()
	reader := cmp.Or(p.actor, p.owner)
	if t := p.within; t != nil && int(t.stat.Uid) == t.maker.uid {
		reader = t.maker
	} else if t != nil { // this root could not change its IDs, or the file system has no owners
		reader = root
	}
	if reader != root && reader.uid != uidOf(secret) {
		return fmt.Errorf("user %d would get a copy of another user's %s; name a directory by a path without that user's links, or one that root owns", reader.uid, secret.Name())
	}
	if p.within == nil || len(p.rest) > 0 {
		return nil
	}
	var stat unix.Stat_t
	if err := unix.Fstat(p.fd, &stat); err != nil {
		return &fs.PathError{Op: "stat", Path: dir, Err: err}
	}
	p.within.reserved.Store(stat.Ino, uidOf(secret))
	return nil
}

// Exposes reports whether a user other than root and the owner of a secret file, which may be nil, would get or could
// take the directory that root creates at path. It is for choosing a path on the user's behalf.
func Exposes(path string, secret fs.FileInfo) bool {
	if os.Geteuid() != 0 {
		return false
	}
	foreign := func(info fs.FileInfo, err error) bool {
		return err == nil && uidOf(info) != 0 && uidOf(info) != uidOf(secret)
	}
	path, err := filepath.Abs(path)
	if parent, _ := os.Stat(filepath.Dir(path)); err != nil || parent != nil && parent.Mode()&unix.S_IWOTH != 0 {
		return true
	}
	for ; path != "/"; path = filepath.Dir(path) {
		if foreign(os.Lstat(path)) || foreign(os.Stat(path)) {
			return true
		}
	}
	return false
}
