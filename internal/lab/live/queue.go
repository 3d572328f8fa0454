package live

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/mix"
)

// useQueue makes a run test the two releases of examples/queue in a directory.
func useQueue(o *mix.Options, dir string) error {
	dir, err := filepath.Abs(dir)
	o.Binary, o.FirstRelease = filepath.Join(dir, "queue"), filepath.Join(dir, "queue-v1")
	_, noSecond := os.Stat(o.Binary)
	_, noFirst := os.Stat(o.FirstRelease)
	if missing := cmp.Or(noSecond, noFirst); missing != nil {
		return errors.Join(err, fmt.Errorf("%w; build it with `make queue-programs`", missing))
	}
	return err
}

func queueUpgradeCmd() *cobra.Command {
	var dir string
	var keep bool
	cmd := &cobra.Command{
		Use:   "queue-upgrade",
		Short: "Take the example queue from version 1 to 2 under load, with kills and a liar",
		Long: `Queue-upgrade is a preset of mix on eight nodes in groups of seven, of which one lies throughout.
Producers, workers and followers use four queues. The nodes get the second release one at a
time, and one goes back to the first, which must prevent the upgrade. A primary is killed before,
during and after the switch to version 2, and a queue moves before and after it.

It requires that no call fails, no job is lost or done twice, tokens rise, followers miss no
event, and no correct node is convicted. A backup from before the switch must restore, as a
keyspace and as a new cluster.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o := mix.QueueUpgrade()
			if err := useQueue(&o, dir); err != nil {
				return err
			}
			return runPreset(cmd, o, o.Binary, keep)
		},
	}
	cmd.Flags().StringVar(&dir, "queue", "bin", "`directory` with the programs queue and queue-v1")
	cmd.Flags().BoolVar(&keep, "keep", false, "also keep the logs of a run that passes")
	return cmd
}
