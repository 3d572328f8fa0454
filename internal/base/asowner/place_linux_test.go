package asowner

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The walk needs no privileges, and its path must lead to the same file whoever owns the way.
func TestWalkSurvivesAReplacedDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, errors.Join(os.MkdirAll("dir/sub", 0o700), os.Mkdir("victim", 0o700)))
	p := &place{given: "dir/./sub/../sub//new", fd: -1, shared: true}
	check(t, p.walk(Follow))
	defer p.close()
	check(t, errors.Join(os.Rename("dir/sub", "moved"), os.Symlink("../victim", "dir/sub"), os.WriteFile(p.pathToCreate(), nil, 0o600)))
	if _, err := os.Stat("moved/new"); err != nil || !slices.Equal(p.rest, []string{"new"}) {
		t.Errorf("the walk has left %q, and the file is not in the directory that it opened: %v", p.rest, err)
	}
}

// Between the walk and the operation, a member of the directory's group puts a link in the place of an entry.
func TestLinkThatAppearsAfterTheWalkIsNotFollowed(t *testing.T) {
	for _, c := range []struct {
		path, target string
		exists       bool
		flag         int
		want         error
	}{
		{"shared/entry", "../victim/file", true, os.O_WRONLY | os.O_TRUNC, nil},
		{"shared/entry", "../victim/file", false, os.O_WRONLY | os.O_TRUNC, fs.ErrNotExist},
		{"shared/entry", "../victim/file", false, os.O_WRONLY | os.O_TRUNC | os.O_CREATE, fs.ErrExist},
		{"shared/entry", "../victim/new", false, os.O_WRONLY | os.O_CREATE, fs.ErrExist},
		{"shared/entry/new", "../victim", false, os.O_WRONLY | os.O_CREATE, fs.ErrNotExist},
	} {
		t.Chdir(t.TempDir())
		check(t, errors.Join(os.Mkdir("shared", 0o700), os.Chmod("shared", 0o770), os.Mkdir("victim", 0o700), os.WriteFile("victim/file", []byte("kept"), 0o600)))
		if c.exists {
			check(t, os.WriteFile("shared/entry", nil, 0o600))
		}
		p := &place{given: c.path, fd: -1}
		check(t, p.walk(Follow))
		p.chooseActor(Follow)
		check(t, errors.Join(os.Symlink(c.target, "link"), os.Rename("link", "shared/entry")))
		f, err := p.open(c.flag, 0o600)
		if p.close(); err == nil {
			check(t, f.Close())
		}
		entries, _ := os.ReadDir("victim")
		if text, _ := os.ReadFile("victim/file"); !errors.Is(err, c.want) || string(text) != "kept" || len(entries) != 1 {
			t.Errorf("%+v: %v; behind the link are %v, and the file has %q", c, err, entries, text)
		}
	}
}

// The kernel would look at the file again, and might find a link by then.
func TestWalkFailsAtAFileInPlaceOfASharedDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, errors.Join(os.Chmod(".", 0o770), os.WriteFile("file", nil, 0o600)))
	p := &place{given: "file/below", fd: -1}
	defer p.close()
	if err := p.walk(Follow); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("the walk leaves %q to the kernel: %v", p.rest, err)
	}
}

func TestTemporaryDirectoryBehindALinkStaysWithItsMaker(t *testing.T) {
	const name = "behind-a-link"
	maker := user{5, 5}
	temporaries.Store(name, &temporary{indirect: true, maker: maker})
	defer temporaries.Delete(name)
	for actor, want := range map[user]error{maker: nil, {6, 6}: errReplaced} {
		if err := (&place{rest: []string{"link", name, "key"}, actor: actor}).checkRest(Follow); !errors.Is(err, want) {
			t.Errorf("behind a link of %v: got %v, want %v", actor, err, want)
		}
	}
}

// A directory could be replaced as soon as it is made, before it is recorded.
func TestOnlyANewPrivateDirectoryBecomesATemporaryOne(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, errors.Join(os.Mkdir("new", 0o700), os.MkdirAll("used/data", 0o700), os.Mkdir("public", 0o700), os.Chmod("public", 0o777)))
	for name, want := range map[string]error{"new": nil, "used": errReplaced, "public": errReplaced} {
		dir, err := os.Open(name)
		check(t, err)
		if err := (&temporary{dir: dir}).checkNew(); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
		check(t, dir.Close())
	}
}

func TestWalkTrustsNoLinkOfAnotherUser(t *testing.T) {
	p := &place{fd: -1, rest: []string{"epochs"}, owner: user{7, 8}}
	if !p.enter(-1, &unix.Stat_t{Mode: unix.S_IFREG, Nlink: 2}, true) || p.actor != p.owner {
		t.Error("root opens a hard link to its own file in another user's directory")
	}
	p.rest = []string{"epochs"}
	target, err := p.readLink(-1, &unix.Stat_t{Mode: unix.S_IFLNK, Uid: 5, Gid: 6})
	if err != nil || target != "" || p.actor != (user{5, 6}) {
		t.Errorf("at a link of user 5, the walk goes on to %q as %v: %v", target, p.actor, err)
	}
	err = p.explain(&fs.PathError{Op: "open", Path: descriptors + "3/epochs", Err: syscall.EACCES})
	if text := err.Error(); !errors.Is(err, fs.ErrPermission) || !strings.Contains(text, `"epochs" is a link of user 5`) || strings.Contains(text, descriptors) {
		t.Errorf("the error is %q", text)
	}
}

func TestErrorsAreThoseOfPackageOS(t *testing.T) {
	dir := t.TempDir()
	file, loop := filepath.Join(dir, "file"), filepath.Join(dir, "loop")
	check(t, errors.Join(WriteFile(file, nil, 0o600), os.Symlink("loop", loop)))
	for _, path := range []string{"", file + "/below", loop, dir + "/missing/file", dir + "/" + strings.Repeat("x", 300)} {
		_, got := Open(path)
		if _, want := os.Open(path); got == nil || got.Error() != want.Error() {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}

func TestOperationsWorkInAGroupsDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, errors.Join(os.Chmod(".", 0o770), os.Symlink("target", "dangling")))
	check(t, errors.Join(MkdirAll("a/b/../c/", 0o770), MkdirAll("a/c", 0o770), WriteFile("a/c/file", nil, 0o600), WriteFile("dangling", nil, 0o600),
		Rename("target", "a/b/file"), RemoveAll("missing/below")))
	for want, errs := range map[error][]error{
		fs.ErrNotExist:  {Mkdir("missing/below", 0o700), Chmod("missing", 0o700), Rename("a", "missing/below"), WriteFile("missing/below", nil, 0o600), MkdirAll("", 0o700)},
		fs.ErrExist:     {MkdirAll("dangling", 0o700)},
		syscall.ENOTDIR: {MkdirAll("a/c/file", 0o700), MkdirAll("a/c/file/below", 0o700)},
	} {
		for i, err := range errs {
			if !errors.Is(err, want) || strings.Contains(err.Error(), descriptors) {
				t.Errorf("operation %d: got %v, want %v", i, err, want)
			}
		}
	}
}

// WriteFile is only for tests, because it can leave an incomplete file.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	f, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}
