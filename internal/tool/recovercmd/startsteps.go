package recovercmd

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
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
	addresses := founding.Addresses(s.Created)
	for _, n := range s.Created.Nodes {
		nodes = append(nodes, hostcmd.Node{Dir: filepath.Join(dir, founding.NodeDir(n.ID)), Address: n.Address, Shares: hostcmd.SharesHost(n.Address, addresses),
			Displaces: !s.Created.Recovered.Rehearsal && slices.Contains(s.FormerAddresses, n.Address)})
	}
	machine, err := machineid.Read(nodes[0].Dir)
	if err != nil {
		return "", err
	}
	if how, commands := governance.StartCommands(machine, p.Machine != nil, nodes); commands != nil {
		if !files.HasKey(filepath.Join(dir, "operator")) && !files.HasKey(filepath.Join(dir, "client")) { // a proposal without spare keys
			return "To start the new cluster, " + how + ":\n" + hostcmd.Script(commands...) +
				"\nThen check it with `" + shell.Line(p.Name, "status", "--wait") + "` and the directory of an operator or a client of the old cluster.", nil
		}
		wait := shell.Line(p.Name, "status", "--dir", dir, "--wait")
		return "To start the new cluster, " + how + ":\n" + hostcmd.Script(append(commands, wait)...), nil
	}
	text := "To start the new cluster, move any old node's directory aside, and then:"
	if s.Created.Recovered.Rehearsal {
		text = "To start the new cluster:"
	}
	for _, n := range nodes {
		text += fmt.Sprintf("\n  for the node at %s, %s", n.Address, governance.StartAdvice(machine, n))
	}
	return text, nil
}
