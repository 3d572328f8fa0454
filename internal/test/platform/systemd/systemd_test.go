//go:build deploy

package systemd

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/platform"
)

const checkout = "../../../.."

const (
	deployPage  = "docs/operating/deploy.md"
	upgradePage = "docs/operating/upgrade.md"
	backupPage  = "docs/operating/backup.md"
	restorePage = "docs/operating/disaster-recovery.md"
	replacePage = "docs/operating/maintain.md"
	gatewayPage = "docs/operating/gateway.md"
)

// TestSystemd is the only test, because the manual's blocks must all run in it.
func TestSystemd(t *testing.T) {
	platform.Sandbox(t, func(dir string) { prepare(t, dir) }, func(dir string) {
		manual := platform.OpenManual(t, os.DirFS(checkout), platform.Systemd)
		t.Run("shared", func(t *testing.T) {
			c := newCluster(t, dir, manual)
			c.installTwoOnEachHost()
			c.checkOwnSettings()
			c.checkRestartsByHost()
			c.checkTimerStartsBackup()
			c.checkReplacementSparesTheNeighbour()
			c.checkSharedHostReboots()
			c.checkRemovalOfInstances()
		})
		t.Run("install", func(t *testing.T) {
			c := newCluster(t, dir, manual)
			c.install()
			c.checkDocumentation()
			c.checkGatewaySocket()
			c.checkRestarts()
			c.checkTimerStartsBackup()
			c.checkBackupReportsDamage()
			c.checkRemoval()
		})
		t.Run("recover", func(t *testing.T) {
			c := newCluster(t, dir, manual, "e")
			c.install()
			c.checkRebuild()
			c.checkRestore()
			c.checkReplacement()
		})
		t.Run("upgrade", func(t *testing.T) {
			c := newCluster(t, dir, manual)
			c.installFrom("old", c.releaseBlock)
			writes := startLoad(t, c.app)
			c.upgrade(writes)
			writes.stop()
			c.rebootAll()
			writes.verify()
			c.checkTimerStartsBackup()
			c.checkSecondNodeOnAHost()
		})
	})
}

// prepare fills the sandbox's directory: "tree" links to the hosts' file system, "new" has the
// package of the working tree, and "old" and "old-source" have those of the newest release.
func prepare(t *testing.T, dir string) {
	scripts, err := filepath.Abs(checkout + "/scripts")
	check(t, err)
	packages := func(source, version, out string) {
		cmd := exec.Command(scripts+"/packages.sh", version, out, runtime.GOARCH)
		cmd.Dir = source
		run(t, cmd)
	}
	tree := run(t, exec.Command(scripts+"/debian-tree.sh"))
	old := filepath.Join(filepath.Dir(tree), compat.NewestRelease.String())
	check(t, os.Symlink(compat.NewestRelease.Source(t), dir+"/old-source"))
	if built, _ := filepath.Glob(old + "/*.deb"); len(built) == 0 {
		clone := t.TempDir() // GoReleaser needs a repository
		run(t, exec.Command("git", "clone", "--quiet", "--no-checkout", checkout, clone))
		run(t, exec.Command("git", "-C", clone, "checkout", "--quiet", string(compat.NewestRelease)))
		packages(clone, compat.NewestVersion, old)
	}
	packages(checkout, release.Version, dir+"/new")
	check(t, os.Symlink(tree, dir+"/tree"))
	check(t, os.Symlink(old, dir+"/old"))
}

// cluster is the manual's cluster shop on running hosts.
type cluster struct {
	t      *testing.T
	dir    string // see prepare
	manual *platform.Manual
	hosts  []*host
	nodes  []*host // the first four hosts
	app    *host   // the fifth
	typed  int     // commands of the manual that have run
}

func newCluster(t *testing.T, dir string, manual *platform.Manual, moreHosts ...string) *cluster {
	tree, err := filepath.EvalSymlinks(dir + "/tree")
	check(t, err)
	hosts := startHosts(t, tree, slices.Concat(usualHosts, moreHosts))
	return &cluster{t: t, dir: dir, manual: manual, hosts: hosts, nodes: hosts[:4], app: hosts[4]}
}

// deb returns the path of the package in "old" or "new".
func (c *cluster) deb(build string) string {
	found, err := filepath.Glob(filepath.Join(c.dir, build, "*.deb"))
	if check(c.t, err); len(found) != 1 {
		c.t.Fatalf("the %s build has the packages %q, want one", build, found)
	}
	return found[0]
}

// follow runs the block of a page that contains a text on a host.
func (c *cluster) follow(h *host, page, containing string) string {
	c.t.Helper()
	return c.runBlock(h, c.manual.Block(c.t, page, containing))
}

func (c *cluster) runBlock(h *host, b platform.Block) string {
	c.t.Helper()
	b.Text = strings.ReplaceAll(b.Text, "amd64", runtime.GOARCH)
	c.typed += countCommands(b.Text)
	return c.manual.Run(c.t, h.shell, b)
}

// countCommands counts the lines of a script, and each further command that && joins to one.
// Continuation lines count once, as does a loop that repeats one command until it succeeds.
func countCommands(script string) int {
	script = strings.NewReplacer("\\\n", " ", "&&\n", "\n", "&&", "\n").Replace(script)
	return strings.Count(script, "\n")
}
