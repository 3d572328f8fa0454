package cli

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
)

func (a *app) recoverCmd() *cobra.Command {
	cmd := recovercmd.Command(a.program())
	cmd.AddCommand(a.recoverCondemnCmd(), a.recoverGroupCmd())
	return cmd
}

// program gives package recovercmd the output and the shared flags.
func (a *app) program() *recovercmd.Program {
	return &recovercmd.Program{Name: cmp.Or(a.invoked, "tagma"), Machine: a.machine,
		JSON: func() bool { return a.format == "json" }, Tell: a.tell, Notice: a.notice,
		TellCluster: a.tellCluster, ReportCluster: func(dir string, g *client.Genesis) any { return reportInit(dir, g) },
		ClusterFlags: a.adminFlags, Connect: a.withConn}
}
