//go:build deploy

package systemd

import (
	"os"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/platform"
)

// releaseBlock returns the first block that contains a text on a page of the newest release's manual.
func (c *cluster) releaseBlock(page, containing string) platform.Block {
	blocks, err := platform.CodeBlocks(os.DirFS(c.dir+"/old-source"), page)
	check(c.t, err)
	i := slices.IndexFunc(blocks, func(b platform.Block) bool { return strings.Contains(b.Text, containing) })
	if i < 0 {
		c.t.Fatalf("the release's %s has no block that contains %q", page, containing)
	}
	blocks[i].Where = "the release's " + blocks[i].Where
	return blocks[i]
}

// upgrade follows the manual to this build and its newest protocol, and writes succeed after each step.
func (c *cluster) upgrade(writes *load) {
	c.follow(c.app, backupPage, "tagma verify /var/lib/tagma-backup/series")
	for _, h := range c.nodes {
		c.checkRuns(h, "tagma-node", compat.NewestVersion)
		c.follow(c.app, upgradePage, "tagma status")
		h.receive(c.deb("new"))
		c.follow(h, upgradePage, restartNodes)
		c.checkRuns(h, "tagma-node", release.Version)
		writes.awaitProgress()
	}
	c.checkRuns(c.app, "tagma-gateway", compat.NewestVersion)
	c.app.receive(c.deb("new"))
	c.follow(c.app, upgradePage, "restart tagma-gateway")
	c.checkRuns(c.app, "tagma-gateway", release.Version)
	writes.awaitProgress()
	c.app.run(platform.ProtocolCheck(client.NewestProtocol() - 1))
	c.follow(c.app, upgradePage, "tagma upgrade")
	c.app.run(platform.ProtocolCheck(client.NewestProtocol()))
	writes.awaitProgress()
}

func (c *cluster) checkRuns(h *host, unit, version string) {
	h.run("sudo /proc/$(systemctl show --property=MainPID --value " + unit + ")/exe version | grep -F " + version)
}

// rebootAll reboots every host at once. A node and the gateway come back before there is a quorum:
// their hosts must finish booting, and their services must not claim to have started.
func (c *cluster) rebootAll() {
	shutDown(c.hosts)
	services := map[*host]string{c.nodes[0]: "tagma-node", c.app: "tagma-gateway"}
	for h, unit := range services {
		h.boot()
		h.await("systemctl show --property=StatusText " + unit + " | grep 'not ready'")
		h.expect("systemctl is-active "+unit+" || true", "activating")
	}
	for _, h := range c.nodes[1:] {
		h.boot()
		services[h] = "tagma-node"
	}
	for h, unit := range services {
		h.await("systemctl is-active " + unit)
		h.expect("systemctl show --property=NRestarts --value "+unit, "0")
	}
	c.follow(c.app, upgradePage, "tagma status")
}
