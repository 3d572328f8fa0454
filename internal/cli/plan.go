package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
	"github.com/tagma-db/tagma/internal/tool/sizing"
)

const maxPlanNodes, maxPlanCores = 100_000, 4096

type planFlags struct {
	scalesim.Options
	faulty, tolerance string
	cores             int
	load              planLoad
}

// domainCount is a number of zones or organisations. It also takes the list of names that init does.
type domainCount int

func (n *domainCount) String() string { return strconv.Itoa(int(*n)) }
func (*domainCount) Type() string     { return "int" }

func (n *domainCount) Set(text string) error {
	if number, err := strconv.ParseInt(text, 0, strconv.IntSize); err == nil {
		*n = domainCount(number)
		return nil
	}
	names := strings.Split(text, ",")
	if len(names) < 2 || slices.Contains(names, "") {
		return errors.New("give a number such as 3, or names such as a,b,c")
	}
	slices.Sort(names)
	*n = domainCount(len(slices.Compact(names)))
	return nil
}

func (a *app) planCmd() *cobra.Command {
	var p planFlags
	cmd := &cobra.Command{
		Use:   "plan --nodes S",
		Short: "Estimate the hardware, balance, rebalancing traffic and risk of a cluster",
		Long: `Plan runs the planner on a modelled cluster, and needs no running one. It shows how
evenly data spreads, how much is copied when nodes join or leave, and how likely it
is that some group has more faulty members than it tolerates. With --zones it says
whether the cluster survives the outage of a zone, and its compromise.

It assumes many keyspaces of similar size, and nodes that are faulty independently.

A node gains little beyond three cores, so a large host runs several. With --cores, plan
says how many, and how many hosts the cluster needs. The backup host has those cores too.

` + planLoadHelp,
		Example: `  tagma plan --nodes 12 --group-size 4
  tagma plan --nodes 4 --puts 5000 --keys 1000000 --value-size 128 --history 10m
  tagma plan --nodes 12 --data 500GB --value-size 1000 --puts 1000
  tagma plan --nodes 20 --cores 16 --data 500GB
  tagma plan --nodes 4 --hosts 5000 --lease-ttl 60s
  tagma plan --nodes 1000 --group-size 7 --faulty 0.1% --zones 5 -w json`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			faulty, err := p.check(cmd)
			if err != nil {
				return err
			}
			if p.Nodes >= 10_000 && a.format != "json" {
				if err := printLine(a.err, "modelling %d nodes...", p.Nodes); err != nil {
					return err
				}
			}
			f, err := scalesim.NewForecast(cmd.Context(), p.Options, p.tolerance, faulty)
			if err != nil {
				return err
			}
			return a.printPlan(f, &p, slices.ContainsFunc(loadFlags, cmd.Flags().Changed))
		},
	}
	f := cmd.Flags()
	f.IntVar(&p.Nodes, "nodes", 0, "`number` of nodes (required)")
	f.IntVar(&p.GroupSize, "group-size", 4, "`number` of replicas in each group")
	f.IntVar(&p.cores, "cores", 0, "`number` of cores of each host, which may then run several nodes")
	f.Var((*domainCount)(&p.Zones), "zones", "`number` of equally large zones, or their names as for tagma init")
	f.Var((*domainCount)(&p.Organisations), "organisations", "`number` of equally large organisations, or their names")
	f.StringVar(&p.faulty, "faulty", "1%", "`probability` that a node is faulty, such as 0.001 or 0.1%")
	f.StringVar(&p.tolerance, "balance-tolerance", "10%", "`percentage` above the mean load at which rebalancing starts")
	p.load.register(cmd)
	return cmd
}

func (a *app) printPlan(f *scalesim.Forecast, p *planFlags, hasLoad bool) error {
	report := struct {
		*scalesim.Forecast
		Hardware *sizing.Estimate `json:"hardware,omitempty"`
		Packing  *sizing.Packing  `json:"node_hosts,omitempty"`
	}{Forecast: f}
	cluster := sizing.Cluster{Nodes: f.Nodes, GroupSize: f.GroupSize, Groups: f.Groups, MaxOverMean: f.MaxOverMean, HostCores: p.cores}
	if hasLoad {
		report.Hardware = new(p.load.Estimate(cluster))
	}
	if p.cores > 0 {
		report.Packing = new(cluster.Pack(max(p.Zones, p.Organisations), report.Hardware))
	}
	if a.format == "json" {
		return writeJSON(a.out, report)
	}
	if err := printForecast(a.out, f, p.Zones); err != nil {
		return err
	}
	if hasLoad {
		if err := a.printListing(describeEstimate(report.Hardware, p.load.Load, cluster), report); err != nil {
			return err
		}
	}
	if report.Packing == nil {
		return nil
	}
	return printLine(a.out, "\n%s", describePacking(report.Packing, cluster))
}

func describePacking(p *sizing.Packing, c sizing.Cluster) string {
	var text strings.Builder
	fmt.Fprintf(&text, "Hosts:    %d, with %d cores each\n", p.Hosts, p.Cores)
	if f := quorum.Size(c.GroupSize).F(); f > 0 {
		fmt.Fprintf(&text, "          the cluster needs at least %d, because a group may have only %d of its %d members on one host\n", p.FewestHosts, f, c.GroupSize)
	}
	fmt.Fprintf(&text, "Per host: %s, each with the setting memory: %v and a port of its own\n", countNodes(p.NodesPerHost), memory.Budget(p.BudgetBytes))
	fmt.Fprintf(&text, "          %s of memory", health.Bytes(p.MemoryBytes))
	if p.DiskBytes > 0 {
		fmt.Fprintf(&text, ", and %s of disk, best as one disk for each node", health.Bytes(p.DiskBytes))
	}
	if full := p.Hosts * p.MostNodes; full > c.Nodes {
		fmt.Fprintf(&text, "\n          its cores suffice for %s, so --nodes %d would use these hosts fully", countNodes(p.MostNodes), full)
	}
	return text.String()
}

func countNodes(n int) string {
	if n == 1 {
		return "1 node"
	}
	return fmt.Sprintf("%d nodes", n)
}

// check validates the flags and returns the probability of --faulty.
func (p *planFlags) check(cmd *cobra.Command) (float64, error) {
	const next = "see `tagma plan --help`"
	number, percent := strings.CutSuffix(p.faulty, "%")
	faulty, err := strconv.ParseFloat(number, 64)
	if percent {
		faulty /= 100
	}
	switch probability := err == nil && faulty >= 0 && faulty <= 1; {
	case !quorum.Size(p.GroupSize).Valid():
		return 0, usage(next, "--group-size must be from 1 to %d, not %d", quorum.MaxN, p.GroupSize)
	case !cmd.Flags().Changed("nodes"):
		return 0, usage(fmt.Sprintf("start with --nodes %d, and compare larger numbers", p.GroupSize), "--nodes is required")
	case p.Nodes < p.GroupSize || p.Nodes > maxPlanNodes:
		return 0, usage(next, "--nodes must be from the group size, %d, to %d, not %d", p.GroupSize, maxPlanNodes, p.Nodes)
	case min(p.Zones, p.Organisations) < 0 || max(p.Zones, p.Organisations) > p.Nodes:
		return 0, usage(next, "--zones and --organisations must be from 0 to the number of nodes, %d", p.Nodes)
	case cmd.Flags().Changed("cores") && (p.cores < 1 || p.cores > maxPlanCores):
		return 0, usage(next, "--cores must be from 1 to %d, not %d", maxPlanCores, p.cores)
	case !probability:
		return 0, usage("use a value such as 0.001 or 0.1%", "--faulty must be a probability from 0 to 1, not %q", p.faulty)
	}
	if err := new(directory.Settings).Set("balance-tolerance", p.tolerance); err != nil {
		return 0, usage(next, "--%v", err)
	}
	return faulty, p.load.resolve(cmd)
}

func printForecast(w io.Writer, f *scalesim.Forecast, zones int) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Nodes:    %d\nGroups:   %d of size %d, each tolerating %d faulty", f.Nodes, f.Groups, f.GroupSize, f.Faults)
	if f.Outages > f.Faults {
		fmt.Fprintf(&text, " or %d stopped", f.Outages)
	}
	if f.DirectoryGroup {
		text.WriteString(", and one more for the directory")
	}
	fmt.Fprintf(&text, "\nBalance:  the fullest node stores %.2f times the mean\n", f.MaxOverMean)
	fmt.Fprintf(&text, "Planner:  %s\n", f.Planner)
	fmt.Fprintf(&text, "Risk:     if each node is faulty with probability %.3g%%, the chance that some group has\n", 100*f.Faulty)
	fmt.Fprintf(&text, "          more than %d faulty is at most %.3g%% (expected number of such groups: %.3g)\n", f.Faults, 100*f.ChanceBroken, f.ExpectedBroken)
	if f.Outages > f.Faults {
		fmt.Fprintf(&text, "          if they only stop, the chance that some group loses its quorum is at most %.3g%%\n", 100*f.ChanceStopped)
	}
	if zones > 0 {
		survives := map[bool]string{true: "survives", false: "does not survive"}
		fmt.Fprintf(&text, "Zones:    the cluster %s the outage of a zone, and %s an intruder who owns one\n", survives[f.ZoneOutage], survives[f.ZoneCompromise])
		if !f.ZoneOutage {
			text.WriteString("          to survive an outage, use --zones 3 --group-size 6, or --zones 4 --group-size 4\n")
		}
	}
	text.WriteString("\nNODES  STORED BYTES COPIED  OVER IDEAL  MAX/MEAN AFTER  REASONS")
	for _, x := range f.Changes {
		fmt.Fprintf(&text, "\n%+5d  %18.3g%%  %10.2f  %14.2f  %s", x.Added, 100*x.Copied, x.OverIdeal, x.MaxOverMean, strings.Join(x.Reasons, "; "))
	}
	return printLine(w, "%s", text.String())
}
