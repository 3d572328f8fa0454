package doctor

import (
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/hostcmd"
)

const (
	startByHand  = "tagma start NODE-DIR"
	editSettings = "sudoedit " + hostcmd.Settings
)

// underService guesses whether the package's service runs the nodes. It does not if they are all on
// this machine, or if they need a program of their own.
func (e *examination) underService() bool {
	isRemote := func(n health.Node) bool { return !hostcmd.IsLocal(n.Address) }
	return slices.ContainsFunc(e.Status.Nodes, isRemote) && !e.Vitals.CustomMachine()
}

// startNode returns the command that starts a node on its host.
func (e *examination) startNode() string {
	if !e.underService() {
		return startByHand
	}
	var addresses []string
	for _, n := range e.Status.Nodes {
		addresses = append(addresses, n.Address)
	}
	if slices.ContainsFunc(addresses, func(address string) bool { return hostcmd.SharesHost(address, addresses) }) {
		return hostcmd.StartService + "@PORT"
	}
	return hostcmd.StartService
}

// setOption returns the fix that gives nodes a flag of `tagma start`. Both arguments are literals.
func (e *examination) setOption(name, value string) string {
	const restart = "restart those nodes one at a time"
	if e.underService() {
		return editSettings + `  # set the line "` + name + ": " + value + `" (without the package, the flag --` + name + "), and " + restart
	}
	return startByHand + " --" + name + " " + value + "  # " + restart //quoted: each caller gives literals
}

// startsNodes reports whether a fix starts or restarts nodes.
func startsNodes(fix string) bool {
	return slices.ContainsFunc([]string{startByHand, editSettings, hostcmd.StartService, "systemctl restart "},
		func(command string) bool { return strings.HasPrefix(fix, command) })
}
