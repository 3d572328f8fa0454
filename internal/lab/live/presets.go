package live

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/mix"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// runPreset makes one run of mix with fixed entries.
func runPreset(cmd *cobra.Command, o mix.Options, binary string, keep bool) error {
	o.Seed, o.Patience = rand.Uint64N(1e9), model.Patience(patience)
	var noBinary, noDir error
	o.Binary, noBinary = filepath.Abs(binary)
	o.Dir, noDir = filepath.Abs(os.TempDir())
	if err := cmp.Or(noBinary, noDir); err != nil {
		return err
	}
	return runCampaign(cmd, &mix.Campaign{Options: o, Keep: keep})
}

func flipsCmd() *cobra.Command {
	var binary string
	var count int
	cmd := &cobra.Command{
		Use:   "flips",
		Short: "Flip a bit in a stopped replica's files and restart it",
		Long: `Flips is a preset of mix. It corrupts one random bit in a stopped replica's WAL, store or
other files, then restarts it. The replica may refuse to start, stop later, repair itself
or be unaffected, but it must never return data that contradicts the others. If it
refuses to start, the bit is restored. In every case the replica must vote again.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return runPreset(cmd, mix.Flips(count), binary, false) },
	}
	cmd.Flags().StringVar(&binary, "tagma", "bin/tagma", "the `binary` to test")
	cmd.Flags().IntVar(&count, "count", 30, "`number` of bit flips")
	return cmd
}

func bankRunCmd(b *bank) *cobra.Command {
	var nodes, callers, accounts int
	var faults, period time.Duration
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Check totals and histories under splits, moves, slow links, kills, a liar and a hostile client",
		Long: `Run is a preset of mix in which callers transfer between random accounts. Meanwhile shards
split and move, nodes are killed, and clients crash. One node lies. Each link has a latency
of 2 to 20 ms, and those of one node at a time are congested. A hostile client stops, sends
only some parts, sends conflicting parts, cancels, and replays old parts.

It requires that every snapshot has the right total and all acknowledged transfers, as has a
backup that is taken under load and restored. Histories of transactions, gets and puts on four
keys must be strictly serializable. The hostile client must cause no half commit, and its locks
must end within 8 s of their deadline while no node is down. The run goes on until each
kind of fault and check has occurred during the transfers, and fails if one does not.`,
		Example: "  tagma-live bank run\n  tagma-live bank run --nodes 8 --callers 8 --accounts 1000 --period 1s --time 1m",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case callers < 1:
				return errors.New("--callers must be positive")
			case accounts < 1000 || accounts > 1_000_000:
				return errors.New("--accounts must be from 1000 to 1000000")
			case faults < 30*time.Second || period < 0:
				return errors.New("--time must be at least 30s, for each kind of fault, and --period must not be negative")
			}
			if err := checkNodes(nodes); err != nil {
				return err
			}
			return runPreset(cmd, mix.Bank(nodes, accounts, callers, period, faults), b.binary, b.keep)
		},
	}
	f := cmd.Flags()
	f.IntVar(&nodes, "nodes", 12, "`number` of nodes")
	f.IntVar(&callers, "callers", 64, "`number` of callers that transfer")
	f.IntVar(&accounts, "accounts", 10_000, "`number` of accounts")
	f.DurationVar(&faults, "time", 150*time.Second, "least `duration` of the faults")
	f.DurationVar(&period, "period", 0, "mean `time` between the transfers of one caller")
	return cmd
}

func bankRestoreCmd(b *bank) *cobra.Command {
	var file string
	var count, skip int
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore a table over itself beside transfers, with kills of the command, full disks and a liar",
		Long: `Restore is a preset of mix that loads real records and accounts into a table on eight nodes, of
which one lies. It takes a backup, changes every shard, and restores the table while callers
transfer. The command is killed at each of its steps in turn. Then the disks fill before the upload,
during it and before the switch. The disks are a tmpfs, which needs user namespaces.

Every snapshot must have the right total, and the old data in all shards or the restored data
in all. After each case, the whole table must match the outcome that the cluster reports.`,
		Example: "  tagma-live bank restore --records 2000",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if skip < 0 || skip >= mix.RestoreCases {
				return fmt.Errorf("--skip must be from 0 to %d", mix.RestoreCases-1)
			}
			if os.Getenv(isolatedVariable) == "" {
				return repeatIsolated(cmd.Context(), "allow them on this machine")
			}
			lines, err := firstLines(file, count)
			if err != nil {
				return err
			}
			records, err := decodeRecords(lines)
			if err != nil {
				return err
			}
			return runPreset(cmd, mix.RestoreSteps(records, skip), b.binary, b.keep)
		},
	}
	cmd.Flags().StringVar(&file, "file", "bin/fields.jsonl", "`file` of records, as tagma dump writes them")
	cmd.Flags().IntVar(&count, "records", 200_000, "`number` of records to take from it")
	cmd.Flags().IntVar(&skip, "skip", 0, "`number` of cases to leave out at the start, to repeat a later one")
	return cmd
}
