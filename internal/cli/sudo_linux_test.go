//go:build root

package cli

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// services is a directory in which each subdirectory belongs to a user of its own.
type services struct {
	*testing.T
	binary string
	users  map[string]int // by subdirectory
}

func (s services) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s services) give(dir string) {
	s.users[dir] = 54321 + len(s.users)
	s.check(os.MkdirAll(dir, 0o700))
	s.check(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(path, s.users[dir], s.users[dir]))
	}))
}

// as runs a command as the owner of a directory.
func (s services) as(dir, line string) string {
	s.Helper()
	cmd := testcluster.NewCLI(s, s.binary, longTimeout...).Command(strings.Fields(line)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(s.users[dir]), Gid: uint32(s.users[dir])}}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

func (s services) requireOwners() {
	s.Helper()
	for dir, user := range s.users {
		s.requireOwner(user, dir)
	}
}

func (s services) requireOwner(user int, tree string) {
	s.Helper()
	s.check(filepath.Walk(tree, func(path string, info fs.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != user {
			s.Errorf("%s does not belong to user %d", path, user)
		}
		return err
	}))
}

func newServices(t *testing.T) services {
	if os.Geteuid() != 0 {
		t.Fatal("this test needs root")
	}
	s, dir := services{t, "./tagma", map[string]int{}}, t.TempDir()
	program, err := os.ReadFile(testcluster.Tagma(t))
	t.Chdir(dir)
	s.check(errors.Join(err, os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755), os.WriteFile(s.binary, program, 0o755)))
	return s
}

func TestRootLeavesDirectoriesToTheirOwners(t *testing.T) {
	s := newServices(t)
	cli := testcluster.NewCLI(t, testcluster.Tagma(t), longTimeout...)
	nodes := cli.Init("shop", 4)
	for _, dir := range []string{"shop/client", "shop/operator", "shop/node-0", "backups", "cache", "empty", "home"} {
		s.give(dir)
	}
	identity, err := age.GenerateHybridIdentity()
	s.check(err)
	s.check(os.WriteFile("identity", []byte(identity.String()), 0o600))
	sudo := func(lines ...string) {
		for _, line := range lines {
			cli.Output(strings.Fields(line)...)
		}
	}
	nodes.StartAll(testcluster.Tagma(t))
	sudo("put k v --dir shop/client", "config set view-timeout 5s --dir shop", "client add --out home/app --dir shop", "keyspace ls --dir shop/client",
		"backup empty/once --dir shop", "backup backups/series --incremental --dir shop", "put k w --dir shop/client", "backup backups/series --incremental --dir shop",
		"backup backups/sealed --incremental --dir shop --cache-dir cache --encrypt-to "+identity.Recipient().String(),
		"verify backups/sealed --identity identity", "snapshot save roots.db --dir shop/client", "snapshot save home/snapshot.db --dir shop/client",
		"keygen node home/spare --address 127.0.0.1:1", "debug zip home/debug.zip --dir shop")
	if got := s.as("shop/client", "get k --dir shop/client --print-value-only"); got != "w\n" {
		t.Errorf("the owner of the client directory reads %q", got)
	}
	if got := s.as("backups", "backup prune backups/series --keep 1"); strings.Contains(got, "damaged") {
		t.Errorf("the owner of the series prunes it: %s", got)
	}
	nodes.Stop(0, 1, 2, 3)
	s.give("new")
	sudo("backup shop/node-0 backups/stopped", "init --dir new --nodes 1", "restore backups/series --dir home/restored --operator shop/operator --rehearsal")
	s.requireOwner(0, "home/restored/operator") // the key is another user's
	s.check(os.RemoveAll("home/restored/operator"))
	s.requireOwners()

	s.check(errors.Join(os.Mkdir("private", 0o700), os.Symlink("../private", "backups/planted"), os.Lchown("backups/planted", s.users["backups"], s.users["backups"])))
	cli.Expect(exitFailed, "is a link of user", "backup", "shop/node-0", "backups/planted/backup")
	if entries, err := os.ReadDir("private"); err != nil || len(entries) > 0 {
		t.Errorf("behind the link, root has written %v: %v", entries, err)
	}
}

func TestRootKeepsKeysFromTheOwnerOfTheSurvivors(t *testing.T) {
	s := newServices(t)
	cli := testcluster.NewCLI(t, testcluster.Tagma(t), longTimeout...)
	nodes := cli.Init("shop", 4)
	nodes.StartAll(testcluster.Tagma(t))
	cli.Output("put", "k", "v", "--dir", "shop")
	nodes.Stop(0, 1, 2, 3)
	s.check(errors.Join(os.Mkdir("home", 0o700), os.Mkdir("safe", 0o700), os.Rename("shop/operator", "safe/operator"), os.Rename("shop", "home/shop")))
	s.give("home")
	s.give("empty")
	dryRun := strings.Fields("recover quorum --from home/shop/node-1 --from home/shop/node-3 --operator safe/operator")

	_, printed, _ := strings.Cut(cli.Output(dryRun...), "run:\n  tagma ")
	cli.Output(strings.Fields(printed)...)
	s.requireOwner(0, "safe/shop-recovered")

	// Whoever owns a directory that the administrator names gets the new keys, but not the operator's.
	for owner, dir := range map[string]string{"home": "home/new", "empty": "empty"} {
		cli.Output(append(dryRun, "--dir", dir, "--yes")...)
		s.requireOwner(s.users[owner], dir+"/node-0")
		s.requireOwner(0, dir+"/operator")
	}

	s.check(errors.Join(os.Symlink(".", "home/link"), os.Lchown("home/link", s.users["home"], s.users["home"])))
	cli.Expect(exitFailed, "would get a copy", append(dryRun, "--dir", "home/link/other", "--yes")...)
	cli.Expect(exitFailed, "would get a copy", "start", "home/link/node", "--identity", "safe/shop-recovered/node-0")
}

func TestRootBacksUpWithLimitedRights(t *testing.T) {
	s := newServices(t)
	cli := testcluster.NewCLI(t, testcluster.Tagma(t), longTimeout...)
	cli.Init("shop", 1).StartAll(testcluster.Tagma(t))
	cli.Output("put", "k", "v", "--dir", "shop")
	s.give("volume")
	s.give("volume/empty")
	s.give("readonly")
	s.check(errors.Join(os.Chmod("volume", 0o777), os.Chmod("volume/empty", 0o777), os.Chmod("readonly", 0o555)))

	for _, line := range []string{"backup volume/once --dir shop", "backup volume/series --incremental --dir shop", "backup volume/series --incremental --dir shop",
		"init --nodes 1 --dir volume/empty"} {
		cmd := exec.CommandContext(t.Context(), "setpriv", strings.Fields("--bounding-set=-all,+chown "+s.binary+" "+line)...)
		cmd.Env = cli.Command().Env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s, with only CAP_CHOWN: %v\n%s", line, err, out)
		}
	}
	for _, line := range []string{"snapshot save readonly/snapshot.db --dir shop", "debug zip readonly/debug.zip --dir shop", "backup readonly/once --dir shop",
		"backup readonly/series --incremental --dir shop", "keygen client readonly/key", "verify volume/once", "verify volume/series", "verify readonly/series"} {
		cli.Output(strings.Fields(line)...)
	}
}
