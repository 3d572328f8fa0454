//go:build root

package asowner

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const service = 54321

// inServiceDirectory makes "dir" for the service, where it cannot reach it, and root's "vault/secret" beside it.
func inServiceDirectory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Fatal("this test needs root")
	}
	t.Chdir(t.TempDir())
	check(t, errors.Join(os.Chmod(".", 0o711), os.Mkdir("dir", 0o700), os.Chown("dir", service, service),
		os.Mkdir("vault", 0o700), os.WriteFile("vault/secret", []byte("secret"), 0o600)))
}

func requireOwner(t *testing.T, want uint32, paths ...string) {
	t.Helper()
	for _, path := range paths {
		info, err := os.Lstat(path)
		check(t, err)
		if stat := info.Sys().(*syscall.Stat_t); stat.Uid != want || stat.Gid != want {
			t.Errorf("%s belongs to %d:%d, want %d", path, stat.Uid, stat.Gid, want)
		}
	}
}

func closed(f *os.File, err error) error {
	if err != nil {
		return err
	}
	return f.Close()
}

func TestRootCreatesFilesForTheOwner(t *testing.T) {
	inServiceDirectory(t)
	check(t, os.Chmod(".", 0o700))
	work, err := MkdirTemp("dir", "work")
	check(t, errors.Join(err, MkdirAll(work+"/tree/sub", 0o700), WriteFile(work+"/tree/sub/file", nil, 0o600)))
	requireOwner(t, 0, work, work+"/tree/sub/file")
	check(t, errors.Join(Rename(work+"/tree", "dir/tree"), MkdirAll("dir/a/b", 0o700), Mkdir("dir/c", 0o700), closed(Create("dir/a/file")),
		CopyFS("dir/copy", DirFS("vault")), RemoveAll(work)))
	requireOwner(t, service, "dir/tree", "dir/tree/sub/file", "dir/a", "dir/a/b", "dir/c", "dir/a/file", "dir/copy/secret")

	var all sync.WaitGroup
	for _, dir := range []string{"dir", "vault", "dir", "vault"} {
		all.Go(func() {
			for range 200 {
				if err := closed(CreateTemp(dir, "file")); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	entries, err := os.ReadDir("vault")
	check(t, err)
	for _, e := range entries {
		requireOwner(t, 0, "vault/"+e.Name())
	}
}

const neighbour = service + 1

func TestRootSharesNoFileBetweenUsers(t *testing.T) {
	inServiceDirectory(t)
	check(t, errors.Join(os.Mkdir("other", 0o700), os.Chown("other", neighbour, neighbour), WriteFile("dir/file", nil, 0o644), Link("dir/file", "dir/same")))
	for from, to := range map[string]string{"dir/file": "other/file", "dir/same": "vault/file", "vault/secret": "dir/secret"} {
		if err := Link(from, to); !errors.Is(err, syscall.EXDEV) {
			t.Errorf("a link from %s to %s: %v", from, to, err)
		}
	}
	requireOwner(t, 0, "vault/secret")

	// Behind the neighbour's link, the service's rights do not apply.
	check(t, errors.Join(os.Symlink(".", "dir/own"), os.Lchown("dir/own", service, service), os.Chmod("other", 0o755),
		os.Symlink("../dir", "other/planted"), os.Lchown("other/planted", neighbour, neighbour)))
	if err := Rename("dir/own/file", "other/planted/moved"); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("a rename between the links of two users: %v", err)
	}
}

func TestRootLendsNoGroupToALink(t *testing.T) {
	const admins = 54399
	inServiceDirectory(t)
	groups, err := syscall.Getgroups()
	check(t, errors.Join(err, syscall.Setgroups([]int{admins})))
	defer func() { check(t, syscall.Setgroups(groups)) }()
	check(t, errors.Join(os.WriteFile("log", nil, 0o640), os.Chown("log", 0, admins), os.Symlink("../log", "dir/link"), os.Lchown("dir/link", service, service)))
	if err := closed(Open("dir/link")); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("reading a file of one of root's groups: %v", err)
	}
}

// An earlier release has left such files.
func TestRootUsesItsOwnFilesInTheDirectory(t *testing.T) {
	inServiceDirectory(t)
	check(t, errors.Join(os.MkdirAll("dir/old", 0o700), os.WriteFile("dir/LOCK", nil, 0o600), os.Symlink("../vault", "dir/wal")))
	check(t, errors.Join(closed(OpenFile("dir/LOCK", os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)), closed(Open("dir/wal/secret")),
		WriteFile("dir/old/file", nil, 0o600), Rename("dir/old", "dir/older"), RemoveAll("dir/older")))
}

func TestRootFollowsNoPlantedLink(t *testing.T) {
	inServiceDirectory(t)
	for link, target := range map[string]string{"dir/file": "../vault/secret", "dir/new": "../vault/new", "dir/sub": "../vault", "dir/own": "."} {
		check(t, errors.Join(os.Symlink(target, link), os.Lchown(link, service, service)))
	}
	check(t, errors.Join(os.Link("vault/secret", "dir/hard"), WriteFile("dir/own/allowed", nil, 0o600)))
	_, errTemp := MkdirTemp("dir/sub", "work")
	for i, err := range []error{
		closed(Open("dir/file")), closed(Create("dir/file")), closed(Create("dir/new")), closed(Open("dir/sub/secret")), closed(Create("dir/hard")),
		Chmod("dir/file", 0o666), MkdirAll("dir/sub/a/b", 0o700), Remove("dir/sub/secret"), RemoveAll("dir/sub/secret"), errTemp,
		Rename("dir/allowed", "dir/sub/secret"), Rename("dir/sub/secret", "dir/stolen"), CopyFS("dir/copy", DirFS("dir/sub")),
	} {
		if !errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), descriptors) {
			t.Errorf("operation %d: %v", i, err)
		}
	}
	entries, _ := os.ReadDir("vault")
	if text, err := os.ReadFile("vault/secret"); err != nil || string(text) != "secret" || len(entries) != 1 {
		t.Errorf("root's directory has %v, and its file %q: %v", entries, text, err)
	}
}

func TestRootNoticesAReplacedTemporaryDirectory(t *testing.T) {
	ownDirectory := func(path string) error {
		return errors.Join(os.MkdirAll(path, 0o700), os.Chown(path, service, service))
	}
	ownLink := func(target, path string) error {
		return errors.Join(os.Symlink(target, path), os.Lchown(path, service, service))
	}
	for name, replace := range map[string]func(work string) error{
		"with nothing":     func(work string) error { return os.Rename(work, "dir/taken") },
		"with a directory": func(work string) error { return errors.Join(os.Rename(work, "dir/taken"), ownDirectory(work)) },
		"with a link":      func(work string) error { return errors.Join(os.Rename(work, "dir/taken"), ownLink(".", work)) },
		"its parent with a link": func(work string) error {
			return errors.Join(os.Rename("dir/sub", "dir/taken"), ownLink(".", "dir/sub"), ownDirectory("dir/"+filepath.Base(work)))
		},
	} {
		inServiceDirectory(t)
		check(t, ownDirectory("dir/sub"))
		work, err := MkdirTemp("dir/sub", "work")
		check(t, errors.Join(err, WriteFile(work+"/before", nil, 0o600), replace(work)))
		for i, err := range []error{WriteFile(work+"/key", nil, 0o600), MkdirAll(work+"/a/b", 0o700), closed(Open(work + "/before")), Rename(work+"/before", "dir/result")} {
			if !errors.Is(err, errReplaced) {
				t.Errorf("%s: operation %d: %v", name, i, err)
			}
		}
		if _ = RemoveAll(work); temporaryNamed(filepath.Base(work)) != nil {
			t.Errorf("%s: the directory is still held open", name)
		}
	}
}

func TestRootGivesOnlyWhatItHasPrepared(t *testing.T) {
	inServiceDirectory(t)
	check(t, Rename("vault/secret", "dir/moved"))
	requireOwner(t, 0, "dir/moved")
}

func TestRootGivesACopyOfASecretOnlyToItsOwner(t *testing.T) {
	for owner, want := range map[int]uint32{0: 0, neighbour: 0, service: service} {
		inServiceDirectory(t)
		check(t, errors.Join(os.Chown("vault/secret", owner, owner), os.Symlink(".", "dir/link"), os.Lchown("dir/link", service, service)))
		secret, errStat := os.Stat("vault/secret")
		work, err := MkdirTemp("dir", "work")
		check(t, errors.Join(errStat, err, MkdirAll(work+"/tree/keys", 0o700), Reserve(work+"/tree/keys", secret), WriteFile(work+"/tree/keys/copy", nil, 0o600),
			Rename(work+"/tree", "dir/tree"), RemoveAll(work)))
		requireOwner(t, service, "dir/tree")
		requireOwner(t, want, "dir/tree/keys", "dir/tree/keys/copy")

		behindLink, err := MkdirTemp("dir/link", "work")
		check(t, errors.Join(err, WriteFile(behindLink+"/file", nil, 0o600)))
		for _, dir := range []string{"dir", behindLink, "dir/" + filepath.Base(behindLink)} {
			if err := Reserve(dir, secret); (err == nil) != (owner == service) {
				t.Errorf("a secret of user %d, copied into the service's %s: %v", owner, dir, err)
			}
		}
		check(t, RemoveAll(behindLink))
	}
}

func TestRootKnowsWhoCouldTakeANewDirectory(t *testing.T) {
	inServiceDirectory(t)
	check(t, errors.Join(os.Mkdir("dir/roots", 0o700), os.Mkdir("public", 0o700), os.Chmod("public", 0o777|fs.ModeSticky)))
	services, err := os.Stat("dir")
	check(t, err)
	for path, want := range map[string]bool{"new": false, "vault/new": false, "dir": true, "dir/new": true, "dir/roots/new": true, "public/new": true} {
		if Exposes(path, nil) != want || Exposes(path, services) != (path == "public/new") {
			t.Errorf("%s is exposed: %t; for the service's secret: %t", path, Exposes(path, nil), Exposes(path, services))
		}
	}
}

func TestRootCreatesWhatTheOwnerMayNot(t *testing.T) {
	inServiceDirectory(t)
	check(t, errors.Join(os.Chmod("dir", 0o500), closed(Create("dir/file")), closed(CreateTemp("dir", "file")), MkdirAll("dir/a/b", 0o700)))
	requireOwner(t, 0, "dir/file", "dir/a/b")
}

// withCapabilities calls op on a thread that has no others, and that ends afterwards.
func withCapabilities(set uint32, op func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		sets := [2]unix.CapUserData{{Effective: set, Permitted: set}}
		err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
		if err == nil {
			err = op()
		}
		done <- err
	}()
	return <-done
}

func TestRootWorksWithAnyOfItsCapabilities(t *testing.T) {
	relevant := []uint32{1 << unix.CAP_CHOWN, 1 << unix.CAP_DAC_OVERRIDE, 1 << unix.CAP_FOWNER, 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID}
	for subset := range 1 << len(relevant) {
		var set uint32
		for i, bits := range relevant {
			set |= bits * uint32(subset>>i&1)
		}
		inServiceDirectory(t)
		check(t, os.Chmod("dir", 0o777))
		err := withCapabilities(set, func() error {
			work, err := MkdirTemp("dir", "work")
			return errors.Join(err, Mkdir(work+"/tree", 0o700), WriteFile(work+"/tree/file", nil, 0o600), Rename(work+"/tree", "dir/tree"), RemoveAll(work),
				closed(Open("dir/tree/file")), MkdirAll("dir/a/b", 0o700), WriteFile("dir/a/b/file", nil, 0o600), Chmod("dir/a/b/file", 0o644), RemoveAll("dir/a"))
		})
		if err != nil {
			t.Errorf("with the capabilities %#x: %v", set, err)
		}
	}
}
