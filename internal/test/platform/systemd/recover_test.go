//go:build deploy

package systemd

import "github.com/tagma-db/tagma/internal/test/platform"

// followPrinted runs the commands in an output on the admin host. The page must show exactly those.
func (c *cluster) followPrinted(page, output string) string {
	c.t.Helper()
	printed := platform.PrintedCommands(output)
	if printed == "" {
		c.t.Fatalf("no command is printed in:\n%s", output)
	}
	b := c.manual.Block(c.t, page, printed)
	if b.Text != printed {
		c.t.Fatalf("%s has more than the printed commands:\n%s", b.Where, printed)
	}
	return c.runBlock(c.app, b)
}

// checkRebuild loses two of the four hosts, and rebuilds the cluster in the manual's six steps.
func (c *cluster) checkRebuild() {
	c.app.run("tagma put greeting hello --dir shop")
	c.follow(c.app, backupPage, "tagma backup monday")
	c.app.run("tagma put greeting later --dir shop")
	for _, h := range []*host{c.nodes[0], c.nodes[2]} { // it becomes a new host of the same name
		h.run("sudo dpkg --purge tagma; sudo rm -r /var/lib/tagma ./*")
	}
	c.follow(c.app, restorePage, "sudo dpkg -i")
	plan := c.followPrinted(restorePage, c.follow(c.app, restorePage, "tagma recover --dir shop"))
	c.finishNewCluster(c.followPrinted(restorePage, plan), "later")
}

// checkRestore restores a backup of the first cluster onto the hosts of the rebuilt one.
func (c *cluster) checkRestore() {
	c.follow(c.app, restorePage, "sudo systemctl stop 'tagma-node*'")
	c.finishNewCluster(c.follow(c.app, restorePage, "tagma restore monday"), "hello")
}

// finishNewCluster takes the last two steps. Nothing may be needed for the gateway, the backups and the old directories.
func (c *cluster) finishNewCluster(created, greeting string) {
	c.followPrinted(restorePage, created)
	c.app.await("curl --silent --fail http://127.0.0.1:2379/readyz")
	c.app.run("sudo systemctl start tagma-backup.service")
	c.follow(c.app, backupPage, "tagma-verify.timer")
	c.app.run(`id=$(tagma status --dir shop-recovered | grep -oE '[0-9a-f]{16}' | sed -n 1p)
		sudo -u tagma-backup tagma verify /var/lib/tagma-backup/series | grep "$id"`)

	c.follow(c.app, restorePage, "rm -rf shop/node-*")
	c.app.expect("tagma get greeting --print-value-only --dir shop/client 2>/dev/null; ls shop", greeting+"\nclient\noperator")
	for _, h := range c.nodes {
		h.expect("sudo ls /var/lib/tagma", "node")
	}
}

// checkReplacement moves node 2 to a new host, and then replaces node 3 on its own.
func (c *cluster) checkReplacement() {
	c.follow(c.app, replacePage, "systemctl disable")
	c.follow(c.app, replacePage, "sudo dpkg -i")
	c.followPrinted(replacePage, c.follow(c.app, replacePage, "--address e.example.org:7400 --out"))
	c.follow(c.app, replacePage, "tagma status --wait")

	c.app.run(platform.PrintedCommands(c.app.run("tagma node replace 3 --dir shop")))
	c.app.await("tagma status --dir shop")
	c.nodes[3].expect("sudo ls /var/lib/tagma", "node\nnode.~1~")
}
