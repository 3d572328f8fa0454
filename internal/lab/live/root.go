package live

import (
	"github.com/spf13/cobra"
)

// Command returns the root command of tagma-live.
func Command() *cobra.Command {
	root := &cobra.Command{Use: "tagma-live", Short: "Test real clusters under faults and attacks",
		SilenceUsage: true, SilenceErrors: true, CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true}}
	root.AddCommand(killsCmd(), attacksCmd(), flipsCmd(), soakCmd(), showCmd(), hostsCmd(), scaleCmd(), bankCmd(), mixCmd(), liarsCmd(), zonesCmd(), queueUpgradeCmd(), attackerCmd(), workerCmd())
	return root
}
