package live

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/mix"
)

func zonesCmd() *cobra.Command {
	var binary string
	var sizes []int
	var faults []string
	var keep bool
	cmd := &cobra.Command{
		Use:   "zones",
		Short: "Lose each of three zones in turn, and measure the pauses of writes",
		Long: `Zones is a preset of mix with groups of six in three zones, and the default view timeout.
Each zone in turn suffers each of these faults:

  killed  its nodes are killed, and later restarted
  silent  they run and reach each other, but nothing passes between them and other nodes or clients
  wiped   they lose their data; half rejoin by themselves, and the operator replaces the others

While a zone is away, writes, reads, watches, leases, locks, transactions, etcd's API, a backup and
operator commands must all succeed, and no lease may end. Before, during and after each fault,
tagma status must say exactly how many replicas each group can lose.

A caller puts a key into each group every 100 ms. The command prints the longest time between two
of its acknowledgements, which does not affect the exit code. Measure it on an idle machine.`,
		Example: "  tagma-live zones\n  tagma-live zones --nodes 6 --faults silent",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var outages []mix.Outage
			for _, name := range faults {
				if outages = append(outages, mix.Outage(name)); !slices.Contains(mix.Outages(), mix.Outage(name)) {
					return fmt.Errorf("there is no fault %q; choose from %v", name, mix.Outages())
				}
			}
			if len(outages) == 0 || len(sizes) == 0 || slices.Min(sizes) < 6 || slices.Max(sizes) > 48 {
				return fmt.Errorf("--nodes must be from 6 to 48, and --faults among %v", mix.Outages())
			}
			for _, nodes := range sizes {
				if err := runPreset(cmd, mix.Zones(nodes, outages), binary, keep); err != nil {
					return err
				}
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&binary, "tagma", "bin/tagma", "the `binary` to test")
	f.IntSliceVar(&sizes, "nodes", []int{6, 12}, "comma-separated `numbers` of nodes, one for each run")
	f.StringSliceVar(&faults, "faults", []string{string(mix.Killed), string(mix.Silent), string(mix.Wiped)}, "comma-separated `names` of the faults")
	f.BoolVar(&keep, "keep", false, "also keep the logs of runs that pass")
	return cmd
}
