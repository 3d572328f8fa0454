package main

import (
	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/live"
)

// The released*_test.go files also run on the source of the releases, whose package main has
// these functions. See scripts/golden.sh.
var (
	killsCmd, attacksCmd, flipsCmd, soakCmd = command("kills"), command("attacks"), command("flips"), command("soak")
	showCmd, hostsCmd, scaleCmd, bankCmd    = command("show"), command("hosts"), command("scale"), command("bank")
	mixCmd                                  = command("mix")
)

func command(name string) func() *cobra.Command {
	return func() *cobra.Command {
		cmd, _, err := live.Command().Find([]string{name})
		if err != nil {
			panic(err)
		}
		return cmd
	}
}
