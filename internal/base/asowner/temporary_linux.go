package asowner

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// This file keeps root's temporary directories private.
//
// Nobody else can enter one. But whoever can write in its parent can rename it, and put a directory of their own under
// its name. The next operation would then write a key or a decrypted backup into that. So:
//
//  1. MkdirTemp opens the directory that it has made, and checks that it is still a new and private one.
//  2. It records the directory under its name, which is random, and keeps it open, so that its inode is not reused.
//  3. Every walk compares a component of that name with the record, and fails if it finds another file, or none.
//
// For example, root restores into /home/app/new, and works in /home/app/.tagma-work-X. The user renames that to
// "taken" and creates .tagma-work-X. The restore fails, the user's directory stays empty, and "taken" stays root's.

var errReplaced = errors.New("its temporary directory was moved or replaced; use a place in which no other user can write")

// temporary is a directory that root has made with MkdirTemp, and has not yet removed or renamed.
type temporary struct {
	dir  *os.File
	stat unix.Stat_t
	// The walk to it may have stopped early, as at another user's link. That user has then made it, and can read it.
	indirect bool
	maker    user

	reserved sync.Map // from the inode of a directory in it to the only user ID that may be given that
}

var temporaries sync.Map // from a name to its *temporary

func temporaryNamed(name string) *temporary {
	found, _ := temporaries.Load(name)
	t, _ := found.(*temporary)
	return t
}

func forget(path string) {
	if t, found := temporaries.LoadAndDelete(filepath.Base(path)); found {
		_ = t.(*temporary).dir.Close() // it was only read
	}
}

func mkdirPrivate(path string) error {
	return at(Unlink, path, func(p *place) error {
		if err := os.Mkdir(p.path(), 0o700); err != nil || p.fd < 0 {
			return err
		}
		dir, err := os.OpenFile(p.path(), os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
		if err != nil {
			return err
		}
		t := &temporary{dir: dir, indirect: len(p.rest) > 1, maker: p.actor}
		if err := t.checkNew(); err != nil {
			return errors.Join(&fs.PathError{Op: "mkdir", Path: path, Err: err}, dir.Close())
		}
		temporaries.Store(filepath.Base(path), t)
		return nil
	})
}

// checkNew fails unless the directory is empty, and as private as the file system makes this thread's files.
// Some file systems give all files one owner and mode, so a trial file says what to expect.
func (t *temporary) checkNew() error {
	fd := int(t.dir.Fd())
	if err := unix.Fstat(fd, &t.stat); err != nil {
		return err
	}
	if _, err := t.dir.Readdirnames(1); !errors.Is(err, io.EOF) {
		return cmp.Or(err, errReplaced)
	}
	const ofOthers = 0o077
	if t.stat.Uid == 0 && t.stat.Mode&ofOthers == 0 {
		return nil
	}
	const name = "trial"
	file, err := retry(func() (int, error) { return unix.Openat(fd, name, unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600) })
	if err != nil {
		return err
	}
	var own unix.Stat_t
	if err := cmp.Or(unix.Fstat(file, &own), unix.Close(file), unix.Unlinkat(fd, name, 0)); err != nil {
		return err
	}
	if t.stat.Uid != own.Uid || t.stat.Mode&ofOthers != 0 && own.Mode&ofOthers == 0 {
		return errReplaced
	}
	return nil
}

// checkNext compares the component that the walk has just opened with the temporary directory of its name.
func (p *place) checkNext(stat *unix.Stat_t) error {
	t := temporaryNamed(p.rest[0])
	if t != nil && (stat.Dev != t.stat.Dev || stat.Ino != t.stat.Ino) {
		return errReplaced
	}
	p.within = cmp.Or(p.within, t)
	return nil
}

// checkRest fails if the walk has stopped before a temporary directory, unless it did so when that was made.
func (p *place) checkRest(access Access) error {
	if access == Unlink && len(p.rest) == 1 {
		return nil
	}
	for _, name := range p.rest {
		t := temporaryNamed(name)
		if t != nil && (!t.indirect || p.missing || p.actor != t.maker) {
			return errReplaced
		}
		p.within = cmp.Or(p.within, t)
	}
	return nil
}
