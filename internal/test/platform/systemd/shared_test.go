//go:build deploy

package systemd

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/test/platform"
)

const (
	restartNodes = "restart 'tagma-node*'"

	awaitHealth = "tagma status --wait --dir shop"
	processes   = "systemctl show --property=MainPID --value "
	bothUnits   = "tagma-node@7400 tagma-node@7410"
)

// startAdvice matches a line of `tagma init`, and captures the node's host, its directory, and the command for that host.
var startAdvice = regexp.MustCompile("at (\\S+):\\d+: copy (\\S+) to its host and run `([^`]+)`")

// installTwoOnEachHost starts eight nodes with the commands that `tagma init` prints, and then a gateway and backups.
func (c *cluster) installTwoOnEachHost() {
	for _, h := range c.hosts {
		h.receive(c.deb("new"))
		c.follow(h, deployPage, "dpkg -i")
	}
	steps := startAdvice.FindAllStringSubmatch(c.follow(c.app, deployPage, "tagma init --dir large"), -1)
	if len(steps) != 2*len(c.nodes) {
		c.t.Fatalf("init has printed the steps %q", steps)
	}
	for _, step := range steps {
		c.app.run(fmt.Sprintf("scp -rp %[2]s %[1]s: && rm -r %[2]s && ssh %[1]s '%[3]s'", step[1], step[2], step[3]))
	}
	c.app.run("mv large shop; " + awaitHealth)
	c.follow(c.app, deployPage, "enable --now tagma-gateway")
	c.follow(c.app, backupPage, "enable --now tagma-backup.timer")
	c.follow(c.app, backupPage, "tagma verify /var/lib/tagma-backup/series")
	for _, h := range c.nodes {
		h.expect("systemctl is-active "+bothUnits+"; stat --format='%U %a' /var/lib/tagma-74?0", "active\nactive\ntagma 700\ntagma 700")
	}
}

// checkOwnSettings gives one node another budget, and both an audit log with one line in the file that they share.
func (c *cluster) checkOwnSettings() {
	h := c.nodes[0]
	h.run(`echo TAGMA_MEMORY=256MiB | sudo tee /etc/tagma/node-7410.env
		echo 'audit-log: /var/log/tagma/audit.log' | sudo tee -a /etc/tagma/node.yaml
		sudo systemctl ` + restartNodes)
	connections := func(port string) string {
		return "$(curl --silent --fail http://127.0.0.1:" + port + "/metrics | sed -n 's/^tagma_connections_limit //p')"
	}
	h.run("test " + connections("17410") + " -lt " + connections("17400"))

	const bothHave = "sudo test -s /var/log/tagma-7400/%[1]s -a -s /var/log/tagma-7410/%[1]s"
	h.await(fmt.Sprintf(bothHave, "audit.log"))
	before := h.run(processes + bothUnits)
	h.run("sudo logrotate --force /etc/logrotate.d/tagma")
	h.await(fmt.Sprintf(bothHave, "audit.log") + " && " + fmt.Sprintf(bothHave, "audit.log.1"))
	h.expect(processes+bothUnits, before)
}

// checkRestartsByHost follows the page on upgrades under load. Installing the package must restart nothing.
func (c *cluster) checkRestartsByHost() {
	writes := startLoad(c.t, c.app)
	defer writes.stop()
	for _, h := range c.nodes {
		c.follow(c.app, upgradePage, "tagma status")
		before := h.run(processes + bothUnits)
		c.follow(h, deployPage, "dpkg -i")
		h.expect(processes+bothUnits, before)
		c.follow(h, upgradePage, restartNodes)
		for pid := range strings.FieldsSeq(before) {
			h.run("test ! -e /proc/" + pid)
		}
		h.expect("curl --silent --fail http://127.0.0.1:{17400,17410}/readyz; systemctl is-active tagma-node || true", "ok\nok\ninactive")
		writes.awaitProgress()
	}
}

func (c *cluster) checkReplacementSparesTheNeighbour() {
	h := c.nodes[3]
	neighbour := h.run(processes + "tagma-node@7400")
	c.app.run(awaitHealth)
	c.app.run(platform.PrintedCommands(c.app.run("tagma node replace 7 --dir shop")))
	c.app.run(awaitHealth)
	h.expect("sudo ls /var/lib/tagma-7410; sudo ls /var/lib/tagma-7400; "+processes+"tagma-node@7400", "node\nnode.~1~\nnode\n"+neighbour)
}

func (c *cluster) checkSharedHostReboots() {
	writes := startLoad(c.t, c.app)
	defer writes.stop()
	h := c.nodes[1]
	shutDown([]*host{h})
	writes.awaitProgress()
	h.boot()
	h.await("systemctl is-active tagma-node@7400 && systemctl is-active tagma-node@7410")
}

func (c *cluster) checkRemovalOfInstances() {
	h := c.nodes[0]
	h.run("sudo dpkg --purge tagma; sudo test -s /var/lib/tagma-7400/node/key.pem -a -s /var/lib/tagma-7410/node/key.pem")
	h.expect("pgrep --count --exact tagma || true; find /etc/systemd -name 'tagma*'", "0")
}

// checkSecondNodeOnAHost adds a node beside one that the released package has installed, restarts
// both, and then moves the first to the template.
func (c *cluster) checkSecondNodeOnAHost() {
	h := c.nodes[0]
	c.app.run(platform.PrintedCommands(c.app.run("tagma node add --address a.example.org:7410 --out second --dir shop")))
	h.await("systemctl is-active tagma-node@7410")
	c.app.run(awaitHealth)
	before := h.run(processes + "tagma-node tagma-node@7410")
	c.follow(h, upgradePage, restartNodes)
	for pid := range strings.FieldsSeq(before) {
		h.run("test ! -e /proc/" + pid)
	}
	c.checkRuns(h, "tagma-node", release.Version)
	c.checkRuns(h, "tagma-node@7410", release.Version)
	c.follow(h, deployPage, "disable --now tagma-node")
	c.app.run(awaitHealth)
	h.expect("systemctl is-active "+bothUnits, "active\nactive")
}
