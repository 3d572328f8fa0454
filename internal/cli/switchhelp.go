package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// plainSwitch hides from pflag that a flag is boolean, once pflag has noted that it needs no value.
// The help then prints --force instead of --force[=true|false], which widens the whole column of names.
type plainSwitch struct{ pflag.Value }

// shortenSwitchHelp applies plainSwitch to the flags of all commands, and to the --help that cobra adds later.
func shortenSwitchHelp(root *cobra.Command) {
	wrapSwitches(root)
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		wrapSwitches(cmd)
		return printUsage(cmd)
	})
}

func wrapSwitches(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainSwitch{f.Value}
		}
	}
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
	for _, sub := range cmd.Commands() {
		wrapSwitches(sub)
	}
}
