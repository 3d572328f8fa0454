//go:build deploy

package systemd

import "github.com/tagma-db/tagma/internal/test/platform"

// maxInstallCommands is how many commands the manual may need for four nodes, a gateway and backups.
const maxInstallCommands = 25

// install follows the manual from five empty hosts, of which one has the package's file.
func (c *cluster) install() {
	c.installFrom("new", func(page, containing string) platform.Block { return c.manual.Block(c.t, page, containing) })
	if c.t.Logf("the installation took %d commands", c.typed); c.typed > maxInstallCommands {
		c.t.Errorf("that is more than %d", maxInstallCommands)
	}

	c.app.expect("curl --silent --fail http://127.0.0.1:2379/readyz", "ok") // at once, because the start has waited
	c.app.expect("ls shop", "client\noperator")
	c.nodes[0].expect("sudo find /var/lib/tagma ! -user tagma; stat --format=%a /var/lib/tagma", "700")
	c.follow(c.app, backupPage, "tagma verify /var/lib/tagma-backup/series")
}

// installFrom installs the package in "old" or "new" with the blocks of its own manual.
func (c *cluster) installFrom(build string, block func(page, containing string) platform.Block) {
	c.app.receive(c.deb(build))
	c.runBlock(c.app, block(deployPage, "dpkg -i"))
	c.runBlock(c.app, block(deployPage, "tagma init --dir shop"))
	c.runBlock(c.app, block(deployPage, "scp"))
	for _, h := range c.nodes { // one at a time, so the first starts without a quorum
		c.runBlock(h, block(deployPage, "dpkg -i"))
		c.runBlock(h, block(deployPage, "mv -T node-*"))
	}
	c.runBlock(c.app, block(deployPage, "tagma status --dir shop"))
	c.runBlock(c.app, block(deployPage, "enable --now tagma-gateway"))
	c.runBlock(c.app, block(backupPage, "enable --now tagma-backup.timer"))
}

func (c *cluster) checkDocumentation() {
	c.app.expect("man tagma | grep tagma-backup >/dev/null; man tagma-backup-prune | grep -e --keep-daily >/dev/null", "")
	c.app.expect("man --warnings -l /usr/share/man/man1/tagma{,-start,-gateway}.1.gz >/dev/null", "")
	c.app.expect("test -s /usr/share/bash-completion/completions/tagma", "")
	for _, unit := range []string{"tagma-node.service", "tagma-node@7410.service", "tagma-gateway.service", "tagma-backup.service", "tagma-backup.timer", "tagma-verify.service", "tagma-verify.timer"} {
		c.app.expect("sudo systemd-analyze verify "+unit, "") // it also looks up the manual pages
		c.app.expect(`test -s "$(systemctl show --property=Documentation `+unit+` | grep -o '/usr/[^" ]*')"`, "")
	}
}

func (c *cluster) checkGatewaySocket() {
	const ask = "curl --silent --fail --unix-socket /run/tagma/etcd.sock http://localhost/readyz"
	c.follow(c.app, gatewayPage, "/run/tagma/etcd.sock")
	c.app.expect(ask, "ok")
	c.app.expect("sudo -u nobody "+ask+" || echo $?", "7") // curl could not connect
}

// checkRestarts restarts nodes in each way that is not a reboot, under load.
func (c *cluster) checkRestarts() {
	writes := startLoad(c.t, c.app)
	defer writes.stop()
	for _, h := range c.nodes { // nothing but systemd's wait separates them
		h.expect("sudo systemctl restart tagma-node; curl --silent --fail http://127.0.0.1:7401/readyz", "ok")
	}
	writes.awaitProgress()

	h := c.nodes[3]
	h.run("sudo systemctl kill --signal=KILL tagma-node")
	h.await("systemctl show tagma-node | grep -x NRestarts=1 && systemctl is-active tagma-node")

	// A file that root has left must not keep the node from starting. The service's links must gain it nothing.
	h.run(`sudo chown root: /var/lib/tagma/node/key.pem
		sudo -u tagma ln -s /etc/shadow /etc/tagma /var/lib/tagma/node/
		printf 'renew: 10s\naudit-log: /var/log/tagma/audit.log\n' | sudo tee -a /etc/tagma/node.yaml
		sudo systemctl restart tagma-node`)
	h.expect("sudo find /etc -user tagma; sudo rm /var/lib/tagma/node/{shadow,tagma}", "")
	const process = "systemctl show --property=MainPID,ActiveState tagma-node"
	before := h.run(process)
	h.await(`sudo journalctl --unit=tagma-node | sed -n '/key rotated/,$p' | grep '"running"'`)
	h.expect(process, before)
	h.run("sudo sed -i /^renew/d /etc/tagma/node.yaml; sudo systemctl restart tagma-node")

	h.await("sudo test -s /var/log/tagma/audit.log")
	h.run("sudo logrotate --force /etc/logrotate.d/tagma")
	h.await("sudo test -s /var/log/tagma/audit.log -a -s /var/log/tagma/audit.log.1")
}

// checkTimerStartsBackup makes the timer believe that it has missed its last run. The only change to
// the units takes away the random delay.
func (c *cluster) checkTimerStartsBackup() {
	const list = "sudo -u tagma-backup tagma backup ls /var/lib/tagma-backup/series"
	c.app.expect("systemctl is-active tagma-backup.timer; sudo systemctl stop tagma-backup.{timer,service}", "active")
	before := c.app.run(list + " | wc -l")
	c.app.run(`sudo mkdir /etc/systemd/system/tagma-backup.timer.d
		printf '[Timer]\nRandomizedDelaySec=0\nAccuracySec=1s\n' | sudo tee /etc/systemd/system/tagma-backup.timer.d/now.conf
		sudo touch --date='-2 hours' /var/lib/systemd/timers/stamp-tagma-backup.timer
		sudo systemctl daemon-reload
		sudo systemctl start tagma-backup.timer`)
	c.app.await("test $(" + list + " | wc -l) -gt " + before)
	c.app.await("systemctl show --property=ActiveState tagma-backup.service | grep -v activating")
	c.app.expect("systemctl show --property=Result --value tagma-backup.service", "success")
	c.app.run("sudo -u tagma-backup tagma verify /var/lib/tagma-backup/series")
}

// checkBackupReportsDamage changes one byte of the newest file, and starts the service as the timer would for a day.
func (c *cluster) checkBackupReportsDamage() {
	const series = "/var/lib/tagma-backup/series"
	const metric = "curl --silent --fail http://127.0.0.1:7401/metrics | grep --line-regexp 'tagma_backup_damaged_files "
	c.app.run(`sudo systemctl stop tagma-backup.timer
		file=` + series + `/parts/$(sudo ls -t ` + series + `/parts | sed -n 1p)
		printf X | sudo dd of="$file" conv=notrunc status=none`)
	runs := 1
	for c.app.run(`sudo systemctl reset-failed; sudo systemctl start tagma-backup.service 2>/dev/null || true
		systemctl show --property=ExecMainStatus --value tagma-backup.service`) != "4" {
		if runs++; runs > 24 {
			c.t.Fatal("24 runs have not reported the damage")
		}
	}
	c.t.Logf("run %d has reported the damage", runs)
	c.app.expect("systemctl show --property=Result --value tagma-backup.service", "exit-code")
	c.app.await("sudo journalctl --unit tagma-backup.service | grep 'does not match its checksum'")
	c.app.run("{ tagma doctor --dir shop || true; } | grep 'earlier backups cannot be restored'")
	c.nodes[0].await(metric + "1'")
	c.follow(c.app, backupPage, "series --damaged")
	c.nodes[0].await(metric + "0'")
	c.app.run("sudo -u tagma-backup tagma verify " + series)
}

func (c *cluster) checkRemoval() {
	h := c.nodes[0]
	h.run("sudo dpkg --purge tagma; sudo test -s /var/lib/tagma/node/key.pem")
	h.expect("pgrep --count --exact tagma || true", "0")
}
