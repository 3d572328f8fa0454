package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/invariants"
	"github.com/tagma-db/tagma/internal/tool/campaign"
	"github.com/tagma-db/tagma/sim"
)

// manyRuns are enough to reach everything that sim.Missed knows.
const manyRuns = 800

func (a *app) simCmd() *cobra.Command {
	s := &campaign.Campaign{}
	kinds := strings.Join(sim.Kinds(), ", ") + " or none"
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Simulate clusters under faults and check the invariants",
		Long: `Sim runs the nodes of one group on simulated networks, disks and clocks. It injects
crashes, partitions, Byzantine replicas and a hostile client, and checks the protocol's
invariants after every event. The same seed gives the same run; one run in fifty is
repeated to verify that.

If an invariant is violated, sim saves the first failing run to a file for --replay
and exits with code 4. --shrink minimizes that run first, which can take minutes.`,
		Example: `  tagma sim --runs 2000 --seed 1
  tagma sim --runs 500 --crash
  tagma sim --runs 200 --messages 30000
  tagma sim --seed 17 --runs 1 --story run.txt
  tagma sim --replay tagma-sim-17.json --shrink
  tagma sim --replay tagma-sim-17-small.json --story run.txt`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			invariants.Enable()
			stop := periodically(func() {
				if made, runs, violations := s.Progress(); made < runs {
					fmt.Fprintf(a.err, "%d of %d runs, %d violations\n", made, runs, violations)
				}
			})
			r, err := s.Run(cmd.Context())
			stop()
			if err != nil {
				return err
			}
			return judged(r.Violations == 0, a.printSim(r))
		},
	}
	f := cmd.Flags()
	f.IntVar(&s.Runs, "runs", 200, "`number` of runs")
	f.Uint64Var(&s.Seed, "seed", 1, "`seed` of the first run, incremented for each further run")
	f.StringVar(&s.Options.Tier, "tier", "", "simulation `tier`: model (simulated signatures and storage) or codec (Ed25519, Pebble) (default: mostly model)")
	f.StringVar(&s.Replay, "replay", "", "replay the run saved in this `file`")
	f.BoolVar(&s.Shrink, "shrink", false, "minimize the first failing run")
	f.StringVar(&s.Story, "story", "", "write the event log to this `file` (with --runs 1 or --replay)")
	f.IntVar(&s.Options.Messages, "messages", 0, "`number` of messages delivered before faults stop (0: 6,000 to 16,000, or fewer in a slow cluster)")
	f.IntVar(&s.Options.N, "nodes", 0, "number of replicas (0: 4 to 9, chosen by the seed)")
	f.StringVar(&s.Options.Byzantine, "byzantine", "", "`behaviour` of Byzantine replicas: "+kinds+" (default: chosen by the seed)")
	f.BoolVar(&s.Options.Crash, "crash", false, "inject power failures of one or all nodes, without Byzantine faults")
	return cmd
}

func (a *app) printSim(r *campaign.Report) error {
	if a.format == "json" {
		return writeJSON(a.out, r)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%d runs, %d violations, trace %s\n", r.Runs, r.Violations, r.Trace)
	fmt.Fprintf(&text, "%d messages per run (minimum %d), %.0f per CPU second; %.0f %% of runs with a view change or a crash, %.0f %% with Byzantine replicas, %d in the codec tier",
		r.PerRun, r.Fewest, r.Rate, 100*r.Shaken, 100*r.Byzantine, r.Codec)
	if len(r.Missed) > 0 && r.Runs >= manyRuns {
		fmt.Fprintf(&text, "\nnever reached: %s", strings.Join(r.Missed, "; "))
	}
	if f := r.FirstFailure; f != nil {
		fmt.Fprintf(&text, "\nseed %d violated %s\nreplay: %s", f.Seed, f.Violation, f.Replay)
	}
	return printLine(a.out, "%s", text.String())
}
