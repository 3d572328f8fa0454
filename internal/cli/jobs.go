package cli

import (
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/jobs"
)

// addJobsFlag gives a command that reads or writes backups the flag --jobs. The command must have its RunE.
func addJobsFlag(cmd *cobra.Command) {
	count := cmd.Flags().Int("jobs", 0, "`number` of groups to work on at once (default: one for each core and at least 4, as memory and temporary space allow)")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("jobs") {
			if *count < 1 || *count > jobs.Max {
				return usage("leave it out to use the host's cores", "--jobs must be from 1 to %d, not %d", jobs.Max, *count)
			}
			cmd.SetContext(jobs.With(cmd.Context(), *count))
		}
		if os.Getenv("GOGC") == "" { // the stores' caches fill the heap, and doubling it would use up jobs.JobBytes
			defer debug.SetGCPercent(debug.SetGCPercent(50))
		}
		return run(cmd, args)
	}
}
