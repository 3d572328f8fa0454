package cli

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// foundingFlags are the options of a new cluster that init and demo share.
type foundingFlags struct{ founding.Options }

var foundingFlagNames = []string{"set", "zones", "organisations", "group-size", "operators", "threshold"}

func (o *foundingFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&o.Settings, "set", nil, "`NAME=VALUE` of a cluster parameter, as for tagma config set; may be repeated")
	f.StringSliceVar(&o.Zones, "zones", nil, "comma-separated `names` of zones, given to the nodes in turn")
	f.StringSliceVar(&o.Organisations, "organisations", nil, "comma-separated `names` of organisations, given to the nodes in turn")
	f.IntVar(&o.GroupSize, "group-size", 0, "`number` of replicas in each group (default: one group of all nodes)")
	f.IntVar(&o.Operators, "operators", 1, "`number` of operator directories, each with a key of its own")
	f.IntVar(&o.Threshold, "threshold", 0, "`number` of operators that must sign a command (default: a majority)")
}

// checkExisting refuses options that would be ignored because the demo's cluster exists.
func (o *foundingFlags) checkExisting(cmd *cobra.Command, have *client.Genesis) error {
	if !slices.ContainsFunc(foundingFlagNames, cmd.Flags().Changed) {
		return nil
	}
	if same, err := o.Matches(have); err != nil || same {
		return err
	}
	return usage("leave them out, or add --fresh to delete that cluster and its data", "the cluster in --dir was created with other values of --%s", strings.Join(foundingFlagNames, ", --"))
}

// initFromParts writes only a genesis: the keys stay with the owners of the parts.
func (a *app) initFromParts(cmd *cobra.Command, dir string, g *client.Genesis, paths []string, layout *foundingFlags) error {
	for _, name := range []string{"nodes", "node", "base-port", "clients", "operators", "zones", "organisations"} {
		if cmd.Flags().Changed(name) {
			return usage("leave it out: the parts define all nodes, clients and operators", "--%s cannot be used with --from", name)
		}
	}
	if err := layout.Assemble(dir, g, paths); err != nil {
		return err
	}
	summary, err := founding.Describe(g)
	if err != nil {
		return err
	}
	a.warnLayout(g)
	return a.tell(reportInit(dir, g), "%swrote %s; the owner of each part installs it with `tagma adopt`", summary, filepath.Join(dir, client.GenesisFile))
}

// initReport is the output of `init -w json`.
type initReport struct {
	Format  int    `json:"format"`
	Dir     string `json:"dir"`
	Cluster string `json:"cluster"`
	N       int    `json:"n"` // of each group
	F       int    `json:"f"`
	Nodes   int    `json:"nodes"`
	Groups  int    `json:"groups"`
	Outages int    `json:"outages"` // replicas of each group that may stop
}

func reportInit(dir string, g *client.Genesis) initReport {
	n := founding.GroupSize(g)
	return initReport{1, dir, founding.ClusterID(g), int(n), n.F(), len(g.Nodes), max(1, len(g.Groups)), n.Outages()}
}
