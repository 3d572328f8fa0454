package hostcmd

import (
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shell"
)

// What the package installs.
const (
	Settings = "/etc/tagma/node.yaml"
	stateDir = "/var/lib/tagma"
	service  = "tagma-node"
)

// StartService starts an installed node, on its own host.
const StartService = "sudo systemctl start " + service

// Node is a node's directory on the admin host, and the address at which that node runs.
type Node struct {
	Dir, Address string
	// Displaces says that the host may have the directory of a node that this one succeeds.
	// Without it, the commands fail rather than touch a directory that they find there.
	Displaces bool
	// Shares says that its host has other nodes; see SharesHost. It then runs under the template unit.
	Shares bool
}

// SharesHost reports whether another address of a cluster is on the host of this one. If the whole cluster
// has one host, that is more likely a forwarded address or a trial, so it does not count.
func SharesHost(address string, cluster []string) bool {
	isBeside := func(other string) bool { return Host(other) == Host(address) && port(other) != port(address) }
	isElsewhere := func(other string) bool { return Host(other) != Host(address) }
	return slices.ContainsFunc(cluster, isBeside) && slices.ContainsFunc(cluster, isElsewhere)
}

// port returns that of an address, or 0 if the address is malformed.
func port(address string) uint64 {
	_, text, _ := net.SplitHostPort(address)
	number, _ := strconv.ParseUint(text, 10, 16)
	return number
}

// Unit returns the service that runs the node. An instance of the template is named after the node's port. That survives
// a replacement and a restore, as the node's ID may not, and so the commands for one node never touch its neighbour.
func (n Node) Unit() string {
	if n.Shares {
		return fmt.Sprintf("%s@%d", service, port(n.Address))
	}
	return service
}

// installedDir returns the directory that the node's service reads.
func (n Node) installedDir() string {
	if n.Shares {
		return fmt.Sprintf("%s-%d/node", stateDir, port(n.Address))
	}
	return stateDir + "/node"
}

// Install returns the command that moves a copy of the node's directory from the home directory on its host into its place.
func (n Node) Install() string {
	copied, prepare, move := shell.Path(filepath.Base(n.Dir)), "", "sudo mv -T "
	if n.Shares {
		prepare = "sudo mkdir -pm 700 " + shell.Path(strings.TrimSuffix(n.installedDir(), "/node")) + " && " + n.avoidDefaultMetrics()
	}
	if n.Displaces { // a repetition must not stop the new node
		move = "ls " + copied + "/key.pem && sudo systemctl stop " + n.Unit() + " && sudo mv -T --backup=numbered "
	}
	return prepare + move + copied + " " + n.installedDir()
}

// avoidDefaultMetrics returns the command that must come before the start of a node with a port of five digits. The template
// unit puts a 1 in front of the port for the metrics, which that node would refuse. So it gets none, unless it has a setting.
func (n Node) avoidDefaultMetrics() string {
	if port(n.Address) <= 9999 {
		return ""
	}
	return fmt.Sprintf("(sudo grep -qs ^TAGMA_METRICS= /etc/tagma/node-%[1]d.env || echo TAGMA_METRICS= | sudo tee -a /etc/tagma/node-%[1]d.env) && ", port(n.Address))
}

// Host returns that of an address, or nothing if the address is malformed.
func Host(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return strings.ToLower(host)
}

// IsLocal reports whether an address is a loopback one.
func IsLocal(address string) bool {
	host := Host(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// hostName matches a name that ssh and scp take for neither an option nor a user, and that is
// harmless in the shell which runs a ProxyCommand.
var hostName = regexp.MustCompile(`^\w[\w.-]*$`)

// canUseService reports whether each node has a service to itself on another machine,
// and whether it is safe to name that machine to ssh.
func canUseService(nodes []Node) bool {
	taken := map[string]bool{}
	for _, n := range nodes {
		host := Host(n.Address)
		if IsLocal(n.Address) || taken[host+" "+n.Unit()] || !hostName.MatchString(host) && net.ParseIP(host) == nil {
			return false
		}
		taken[host+" "+n.Unit()] = true
	}
	return true
}

// Start returns the commands that start new nodes, or nil if it knows none that suit them all.
// A node's directory leaves the admin host before the node starts, because a second start
// from that copy would vote without remembering its earlier votes. Each Dir must hold nothing else.
func Start(nodes []Node) (commands []string) {
	if !slices.ContainsFunc(nodes, func(n Node) bool { return !IsLocal(n.Address) }) {
		for _, n := range nodes {
			commands = append(commands, "tagma start "+shell.Path(n.Dir)+" &")
		}
		return commands
	}
	if !canUseService(nodes) {
		return nil
	}
	for _, n := range nodes {
		host, copied := Host(n.Address), shell.Path(filepath.Base(n.Dir))
		reserve := shell.Line("ssh", host, "mkdir -m 700 "+copied) // scp would write into a directory that exists
		commands = append(commands,
			reserve+" && scp -rp "+localPath(n.Dir)+" "+shell.Word(homeOn(host))+" && rm -r "+shell.Path(n.Dir),
			shell.Line("ssh", host, n.Install()+" && sudo systemctl enable --now --no-block "+n.Unit()))
	}
	return commands
}

// homeOn returns scp's name for the home directory on a host.
func homeOn(host string) string {
	if strings.Contains(host, ":") {
		return "[" + host + "]:"
	}
	return host + ":"
}

// localPath quotes a path that scp must not take for HOST:PATH.
func localPath(path string) string {
	if strings.Contains(path, ":") && !filepath.IsAbs(path) {
		path = "./" + path
	}
	return shell.Path(path)
}

// Fetch returns the commands that stop running nodes, and copy each one's directory to its Dir, which must
// not exist. All nodes stop before the first copy, so that none misses a write. It returns nil if
// they cannot all run under the service.
func Fetch(nodes []Node) (commands []string) {
	if !canUseService(nodes) {
		return nil
	}
	for _, n := range nodes {
		commands = append(commands, shell.Line("ssh", Host(n.Address), "sudo", "systemctl", "stop", n.Unit()))
	}
	for _, n := range nodes {
		pack := shell.Line("ssh", Host(n.Address), "sudo", "tar", "-C", n.installedDir(), "-cf", "-", ".")
		// The archive may be a liar's, and without pipefail one that lacks a file would pass for complete.
		unpack := "tar -C " + shell.Path(n.Dir) + " --no-same-owner --no-same-permissions -xf -"
		commands = append(commands, "mkdir -m 700 "+shell.Path(n.Dir)+" && (set -o pipefail; "+pack+" | "+unpack+")")
	}
	return commands
}

// Script indents commands, one on each line, and chains them so that none runs after a failure.
func Script(commands ...string) string {
	lines := make([]string, len(commands))
	for i, command := range commands {
		lines[i] = "  " + command
		if isLast, inBackground := i == len(commands)-1, strings.HasSuffix(command, " &"); !isLast && !inBackground {
			lines[i] += " &&"
		}
	}
	return strings.Join(lines, "\n")
}
