package asowner

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// maxWalks bounds the attempts to open a file that others keep creating and removing.
const maxWalks = 8

// Do calls op as the right user, with a path to the same file. That path is valid only during
// the call. op must not use this package, or do its work in another goroutine.
func Do(access Access, path string, op func(path string) error) error {
	return at(access, path, func(p *place) error { return op(p.path()) })
}

func at(access Access, path string, op func(*place) error) error {
	p, err := resolve(access, path)
	if err != nil {
		return err
	}
	defer p.close()
	return p.explain(p.run(func() error { return op(p) }))
}

// Move calls op, which renames a file, as Do does. If that takes the file out of a directory
// from MkdirTemp and into another user's, Move first gives it to that user.
func Move(from, to string, op func(from, to string) error) error {
	err := between(from, to, op, func(source, target *place) error {
		if target.actor != root || target.missing {
			return nil
		}
		return source.give(target.owner)
	})
	if err == nil {
		forget(from)
	}
	return err
}

// Share calls op, which makes a hard link, as Do does. Both names would have one owner, who could
// change the other's file. So between the directories of two users it fails, as between two file systems.
func Share(from, to string, op func(from, to string) error) error {
	return between(from, to, op, func(source, target *place) error {
		if source.owner.uid != target.owner.uid {
			return &os.LinkError{Op: "link", Old: from, New: to, Err: syscall.EXDEV}
		}
		return nil
	})
}

// between calls prepare as root, and then op as the right user.
func between(from, to string, op func(from, to string) error, prepare func(source, target *place) error) error {
	source, err := resolve(Unlink, from)
	if err != nil {
		return err
	}
	defer source.close()
	target, err := resolve(Unlink, to)
	if err != nil {
		return err
	}
	defer target.close()
	actor := cmp.Or(source.actor, target.actor)
	if target.actor != root && target.actor.uid != actor.uid {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: syscall.EACCES}
	}
	if err := prepare(source, target); err != nil {
		return err
	}
	err = actor.run(func() error { return op(source.path(), target.path()) })
	if failed, ok := errors.AsType[*os.LinkError](err); ok {
		failed.Old, failed.New = from, to
	}
	return err
}

// OpenFile is like os.OpenFile.
func OpenFile(path string, flag int, mode fs.FileMode) (f *os.File, err error) {
	access := Follow
	if flag&os.O_EXCL != 0 {
		access = Replace
	} else if flag&syscall.O_NOFOLLOW != 0 {
		access = noFollow
	}
	for range maxWalks {
		err = at(access, path, func(p *place) (err error) {
			f, err = p.open(flag, mode)
			return err
		})
		if appeared := access != Replace && errors.Is(err, fs.ErrExist); !appeared {
			break
		}
	}
	return f, err
}

// open fails with fs.ErrExist if it is to create a file that has appeared since the walk.
func (p *place) open(flag int, mode fs.FileMode) (*os.File, error) {
	path := p.path()
	switch {
	case !p.shared:
		return os.OpenFile(p.given, flag, mode)
	case p.missing && p.creates && flag&os.O_CREATE != 0:
		path, flag = p.pathToCreate(), flag|os.O_EXCL
	case len(p.rest) == 0 && path != p.given: // the path is a link in /proc to the file itself
		flag &^= syscall.O_NOFOLLOW
	}
	fd, err := retry(func() (int, error) { return syscall.Open(path, flag|syscall.O_CLOEXEC, uint32(mode.Perm())) })
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: p.given, Err: err}
	}
	return os.NewFile(uintptr(fd), p.given), nil // callers use its name
}

func retry(open func() (int, error)) (fd int, err error) {
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		fd, err = open()
	}
	return fd, err
}
