package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/mix"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// isolatedVariable is set for the copy of this program that runs in its own mount namespace.
const isolatedVariable = "TAGMA_LIVE_ISOLATED"

const mixHelp = `Mix runs applications, operator commands and faults at the same time on a cluster of six
processes in groups of four. Each seed enables half of each of those lists. With the fault zone,
six or nine nodes form groups of six in three zones. The operator is naive, and runs the
next steps that commands print. One model judges all runs; see internal/lab/model/rules.go.

With --queue, the nodes run examples/queue, and the operator upgrades its logic. Such a run has the
entries producers, workers, followers and machine-upgrade, and those that suit any machine.

Exit code 4 means that the model was violated. Such a run keeps its logs and its list of
operations. A seed does not fix the timing, so a violation may need several runs to recur.

The entries are:`

func mixCmd() *cobra.Command {
	c := &mix.Campaign{}
	var queue string
	cmd := &cobra.Command{
		Use:   "mix",
		Short: "Run random applications, operator commands and faults together",
		Long:  mixHelp,
		Example: `  tagma-live mix --seed 7
  tagma-live mix --for 1h --matrix pairs.json
  tagma-live mix --seed 7 --entries bank,restore-table,kill --binary old/tagma`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if queue != "" {
				if err := useQueue(&c.Options, queue); err != nil {
					return err
				}
			}
			if err := checkMix(c); err != nil {
				return err
			}
			if os.Getenv(isolatedVariable) == "" && queue == "" && !slices.Contains(c.Without, mix.FullDisk) && (c.Entries == nil || slices.Contains(c.Entries, mix.FullDisk)) {
				return repeatIsolated(cmd.Context(), "add --without "+mix.FullDisk)
			}
			if !cmd.Flags().Changed("seed") {
				c.Seed = rand.Uint64N(1e9)
			}
			return runCampaign(cmd, c)
		},
	}
	for line := range slices.Chunk(mix.Names(), 8) {
		cmd.Long += "\n  " + strings.Join(line, " ")
	}
	f := cmd.Flags()
	f.StringVar(&c.Binary, "binary", "bin/tagma", "the `file` to test, which may be the last release")
	f.StringVar(&queue, "queue", "", "test a custom machine: the programs queue and queue-v1 in this `directory`")
	cmd.MarkFlagsMutuallyExclusive("binary", "queue")
	f.Uint64Var(&c.Seed, "seed", 0, "`number` of the first run (default: a random one)")
	f.DurationVar(&c.Time, "time", 30*time.Second, "least `duration` of each run's commands and faults")
	f.DurationVar(&c.For, "for", 0, "go on with later seeds for this `duration`, and print which entries overlapped")
	f.StringSliceVar(&c.Entries, "entries", nil, "comma-separated `names` to run in place of those that the seed draws")
	f.StringSliceVar(&c.Without, "without", nil, "comma-separated `names` of entries to leave out")
	f.StringSliceVar(&c.Matrices, "matrix", nil, "comma-separated `files` of the pairs that have overlapped; runs add to the first, which campaigns may share")
	f.IntVar(&c.FleetSize, "fleet-size", apps.FleetSize, "`number` of clients of the entry fleet")
	f.BoolVar(&c.Keep, "keep", false, "also keep the logs of runs that pass")
	f.BoolVar(&c.Shrink, "shrink", false, "after a violation, drop entries for as long as it recurs")
	f.DurationVar((*time.Duration)(&c.Patience), "patience", patience, "least `time` for which a call must keep failing to violate a rule")
	f.StringVar(&c.Dir, "dir", os.TempDir(), "existing `directory` in which each run makes its own")
	return cmd
}

func runCampaign(cmd *cobra.Command, c *mix.Campaign) error {
	c.Out = cmd.OutOrStdout()
	failed, err := c.Run(cmd.Context())
	if len(failed) > 0 {
		return errors.Join(&testbed.Violation{What: fmt.Sprintf("the seeds %v violate the model", failed), Dir: c.Dir}, err)
	}
	return err
}

func checkMix(c *mix.Campaign) (err error) {
	known := mix.Names()
	if c.FirstRelease != "" {
		known = mix.QueueNames()
	}
	for _, name := range slices.Concat(c.Entries, c.Without) {
		if !slices.Contains(known, name) {
			return fmt.Errorf("there is no entry %q; choose from %s", name, strings.Join(known, ","))
		}
	}
	if c.Time <= 0 || c.Patience <= 0 || c.FleetSize <= 0 || c.For < 0 {
		return errors.New("--time, --patience and --fleet-size must be positive, and --for must not be negative")
	}
	if c.Binary, err = filepath.Abs(c.Binary); err != nil {
		return err
	}
	c.Dir, err = filepath.Abs(c.Dir)
	return err
}

// repeatIsolated runs this command line in a mount namespace of its own, and exits as that does.
func repeatIsolated(ctx context.Context, nextStep string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), isolatedVariable+"=1")
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	inject.Isolate(cmd)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("cannot create a user namespace: %w; %s", err, nextStep)
	}
	err := cmd.Wait()
	if code := cmd.ProcessState.ExitCode(); code > 0 {
		os.Exit(code) // it has printed its error
	}
	return err
}
