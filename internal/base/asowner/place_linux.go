package asowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	descriptors = "/proc/self/fd/"
	maxLinks    = 40 // in one path, as in the kernel
)

var hasProc = sync.OnceValue(func() bool {
	_, err := os.Stat(descriptors)
	return err == nil
})

// place is a path of which root has opened as much as it can trust.
type place struct {
	given string
	fd    int      // the last component that was opened, or -1
	rest  []string // the components after it

	owner  user       // of the last directory that was opened
	mode   uint32     // of that directory
	within *temporary // the outermost one on the way, or nil

	actor   user   // who runs the operation
	shared  bool   // another user could replace a component, or add the one that is missing
	link    string // the name of another user's link at which the walk has stopped
	missing bool   // the walk has stopped at a component that does not exist
	creates bool   // all that the operation can do is add an entry to the opened directory
}

func resolve(access Access, path string) (*place, error) {
	p := &place{given: path, fd: -1}
	if os.Geteuid() != 0 || path == "" {
		return p, nil
	}
	err := p.walk(access)
	if err == nil {
		p.chooseActor(access)
		err = p.checkRest(access)
	}
	if err != nil {
		p.close()
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return p, nil
}

// chooseActor keeps root for an entry of the opened directory, unless that is a new one for its owner.
func (p *place) chooseActor(access Access) {
	switch entry := len(p.rest) == 1; {
	case p.link != "", len(p.rest) == 0, entry && access == Unlink, p.missing && !entry:
	case entry && (access == Replace || p.missing):
		p.creates = true
		if p.owner != root && hasCapabilities(unix.CAP_DAC_OVERRIDE, unix.CAP_FOWNER) { // to go on using it
			p.actor = p.owner
		}
	default: // the kernel goes on from here, and may find a link by now
		p.actor = p.owner
	}
}

// run calls op as the right user. Root itself creates what the owner of a directory may not.
func (p *place) run(op func() error) error {
	err := p.actor.run(op)
	if p.creates && p.actor != root && errors.Is(err, fs.ErrPermission) {
		return op()
	}
	return err
}

// components begins with where the kernel starts: "/" or ".".
func components(path string) []string {
	names := slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" })
	if filepath.IsAbs(path) {
		return append([]string{"/"}, names...)
	}
	return append([]string{"."}, names...)
}

func (p *place) walk(access Access) error {
	p.rest = components(p.given)
	for links := 0; len(p.rest) > 0; {
		last := len(p.rest) == 1 && p.fd >= 0
		if last && (access == Replace || access == Unlink) {
			return nil
		}
		fd, stat, err := p.openNext()
		p.missing = errors.Is(err, unix.ENOENT)
		p.shared = p.shared || p.isOpenToOthers(err == nil && stat.Uid == 0)
		if p.missing || errors.Is(err, unix.EACCES) {
			return nil // the operation creates it, or reports that
		} else if err != nil {
			return err
		}
		isLink := stat.Mode&unix.S_IFMT == unix.S_IFLNK
		if !isLink && p.enter(fd, &stat, last) {
			continue
		}
		var target string
		if !isLink && p.shared { // a file in place of a directory, which may be a link by the time the kernel looks
			err = unix.ENOTDIR
		} else if isLink && (!last || access == Follow) {
			target, err = p.readLink(fd, &stat)
		}
		_ = unix.Close(fd) // it only names a file
		if err != nil || target == "" {
			return err
		}
		if links++; links > maxLinks {
			return unix.ELOOP
		}
		p.rest = append(components(target), p.rest[1:]...)
	}
	return nil
}

// isOpenToOthers reports whether the permissions of the opened directory let other users than its owner put something
// in the place of an entry. In a sticky directory, they cannot do that to one of root's.
func (p *place) isOpenToOthers(entryIsRoots bool) bool {
	return p.mode&(unix.S_IWGRP|unix.S_IWOTH) != 0 && (p.mode&unix.S_ISVTX == 0 || !entryIsRoots)
}

func (p *place) openNext() (fd int, stat unix.Stat_t, err error) {
	dir := p.fd
	if dir < 0 {
		dir = unix.AT_FDCWD
	}
	fd, err = retry(func() (int, error) { return unix.Openat(dir, p.rest[0], unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0) })
	if err == nil {
		if err = unix.Fstat(fd, &stat); err == nil {
			err = p.checkNext(&stat)
		}
		if err != nil {
			_ = unix.Close(fd) // it only names a file
		}
	}
	return fd, stat, err
}

// enter makes a directory, or the file at the end of the path, the last component that was opened.
func (p *place) enter(fd int, stat *unix.Stat_t, last bool) bool {
	mayBePlanted := stat.Nlink > 1 && p.owner != root && int(stat.Uid) != p.owner.uid // a hard link to another's file
	switch {
	case stat.Mode&unix.S_IFMT == unix.S_IFDIR:
		p.owner, p.mode = ownerOf(stat), stat.Mode
		p.shared = p.shared || p.owner != root
	case !last:
		return false
	case mayBePlanted:
		p.actor = p.owner
	}
	p.close()
	p.fd, p.rest = fd, p.rest[1:]
	return true
}

// readLink returns the target of a link, or "" if it is for the kernel to follow.
func (p *place) readLink(fd int, stat *unix.Stat_t) (string, error) {
	if planter := ownerOf(stat); planter != root {
		p.actor, p.shared, p.link = planter, true, p.rest[0]
		return "", nil
	}
	var system unix.Statfs_t
	if err := unix.Fstatfs(fd, &system); err != nil || system.Type == unix.PROC_SUPER_MAGIC {
		return "", err // a link such as that behind /dev/stdout has no path as its target
	}
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	return string(target[:max(n, 0)]), err
}

func (p *place) close() {
	if p.fd >= 0 {
		_ = unix.Close(p.fd) // it only names a file
	}
}

// path leads to the file by way of what has been opened. If that was missing it is "", which never exists,
// so the operation fails in its own words whatever has appeared there since.
func (p *place) path() string {
	if p.shared && p.missing {
		return ""
	}
	return p.pathToCreate()
}

// pathToCreate is path for an operation that fails if the last component exists.
func (p *place) pathToCreate() string {
	if !p.shared || !hasProc() {
		return p.given
	}
	return strings.Join(append([]string{descriptors + strconv.Itoa(p.fd)}, p.rest...), "/")
}

// explain puts the caller's path into an error, and says why root was refused.
func (p *place) explain(err error) error {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return err
	}
	if failed.Path == "" || strings.HasPrefix(failed.Path, descriptors) {
		failed.Path = p.given
	}
	if p.link != "" && errors.Is(err, fs.ErrPermission) {
		failed.Err = fmt.Errorf("%w, because %q is a link of user %d, which root follows only with that user's rights", failed.Err, p.link, p.actor.uid)
	}
	return err
}
