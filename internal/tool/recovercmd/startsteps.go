package recovercmd

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/hostcmd"
	"github.com/tagma-db/tagma/node"
)

// startSteps says how to start the cluster that was created in dir. A host at an old address may still
// have the old node, which makes way unless the new cluster is only a rehearsal.
func (p *Program) startSteps(dir string, s *node.Salvaged) (string, error) {
	var nodes []hostcmd.Node
	var warning string
	rehearsal := s.Created.Recovered.Rehearsal
	for _, n := range s.Created.Nodes {
		former := slices.Contains(s.FormerAddresses, n.Address)
		nodes = append(nodes, hostcmd.Node{Dir: filepath.Join(dir, founding.NodeDir(n.ID)), Address: n.Address, Displaces: former && !rehearsal})
		if former && rehearsal {
			warning = "warning: this rehearsal has addresses of the real cluster; do not start it where the real nodes run, but repeat the command with --node for other hosts and a new --dir\n"
		}
	}
	machine, err := machineid.Read(nodes[0].Dir)
	if err != nil {
		return "", err
	}
	if how, commands := governance.StartCommands(machine, p.StartsNodes && p.Machine != nil, nodes); commands != nil {
		wait := "until " + shell.Line(p.Name, "status", "--dir", dir) + "; do sleep 1; done"
		return warning + "To start the new cluster, " + how + ":\n" + hostcmd.Script(append(commands, wait)...), nil
	}
	text := "To start the new cluster, move any old node's directory aside, and then:"
	if rehearsal {
		text = warning + "To start the new cluster:"
	}
	for _, n := range nodes {
		text += fmt.Sprintf("\n  for the node at %s, %s", n.Address, governance.StartAdvice(machine, n.Dir, n.Address))
	}
	return text, nil
}
