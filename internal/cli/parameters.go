package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/machine"
)

// defaultSettings lists the settings of a new cluster.
func defaultSettings() []directory.Setting {
	p := directory.FirstPolicy(protocol.Newest)
	_ = p.Set(directory.ShardBytesName, founding.ShardBytes) // a valid constant
	return slices.Concat(p.List(), p.LoginSettings(), []directory.Setting{directory.Removals{Enabled: true}.Setting()})
}

func (a *app) configSetCmd() *cobra.Command {
	help, defaults := "Set changes one parameter on all nodes, without a restart. The parameters are:\n", directory.FirstPolicy(protocol.Newest)
	for _, s := range defaultSettings() {
		help += fmt.Sprintf("\n  %-18s %s (default %s)", s.Name, s.Help, cmp.Or(s.Value, "none"))
	}
	help += `

A cluster that was created before v0.7 has a shard-bytes of 8GiB.

The name quota:PATTERN limits what the matching keyspaces store together; 0 removes it.
Patterns are those of client add --keyspaces. A table's is KEYSPACE/tables/NAME/*.

The value of permanent replaces the whole list, and '' empties it. Not even a key with admin can
compact or delete such a keyspace or its tables, and no restore replaces it.`
	return a.changeCmd(&cobra.Command{
		Use: "set NAME VALUE", Short: "Change a parameter of the running cluster", Long: help,
		Example: "  tagma config set view-timeout 2s\n  tagma config set copy-rate 5MiB\n  tagma config set keyspace-quota 8GiB --propose quota.txt\n  tagma config set 'quota:default/tables/orders/*' 100GiB\n  tagma config set permanent 'registry,audit-*'",
		Args: cobra.MatchAll(args(2, 2, "a name and a value"), func(_ *cobra.Command, given []string) error {
			if _, ok, err := directory.ParseQuota(given[0], given[1]); ok {
				return err
			}
			if given[0] == directory.LoginTTLName {
				_, err := directory.ParseLoginTTL(given[1])
				return withTimeUnits(err)
			}
			if given[0] == directory.LegacyLoginsName {
				return founding.CheckLegacyLogins(given[1])
			}
			return withTimeUnits(defaults.Set(given[0], given[1]))
		}),
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		if given[0] == directory.PermanentName && !protocol.Has(c.Before.Protocol(), protocol.Permanence) {
			return nil, advice.Refuse("run `tagma upgrade`", "the setting %s needs protocol version %d, and the cluster runs version %d",
				directory.PermanentName, protocol.Permanence.Since(), c.Before.Protocol())
		}
		return &directory.Configure{Name: given[0], Value: given[1]}, nil
	})
}

// checkPermanent refuses the settings of a genesis, each NAME=VALUE, if the program's machine would ignore permanent.
func checkPermanent(m machine.Machine, settings []string) error {
	for _, setting := range settings {
		if value, named := strings.CutPrefix(setting, directory.PermanentName+"="); named && value != "" && !enforcesGrants(m) {
			return usage("", "%v", directory.ErrNoPermanence)
		}
	}
	return nil
}

// withTimeUnits adds the units to the refusal of a duration.
func withTimeUnits(err error) error {
	if errors.As(err, new(directory.DurationError)) {
		return fmt.Errorf("%w; use one unit of ms, s, m or h (7 days are 168h)", err)
	}
	return err
}

func (a *app) configLsCmd() *cobra.Command {
	return a.viewCmd(&cobra.Command{Use: "ls", Short: "List the parameters that config set can change, with their current values", Example: "  tagma config ls"},
		func(_ context.Context, v clusterView, _ []string) error {
			var text listing
			text.line("NAME\tVALUE\tMEANING")
			values := map[string]string{directory.LegacyLoginsName: "off"} // scripts may read it, although it is no setting any more
			settings := append(v.Policy.List(), v.Policy.LoginSettings()...)
			settings = append(settings, v.Removals.Setting())
			for _, q := range v.Policy.Quotas {
				settings = append(settings, q.Setting())
			}
			if v.Redacted {
				settings = slices.DeleteFunc(settings, func(s directory.Setting) bool { return s.Name == directory.PermanentName })
				a.notice("this key is confined, so the settings that name keyspaces are left out; give --dir an operator's directory to see them")
			}
			for _, s := range settings {
				values[s.Name] = s.Value
				text.line("%s\t%s\t%s", s.Name, cmp.Or(s.Value, "-"), s.Help)
			}
			return a.printListing(&text, struct {
				Format   int               `json:"format"`
				Policy   uint64            `json:"policy"`
				Settings map[string]string `json:"settings"`
			}{1, v.Policy.Number, values})
		})
}
