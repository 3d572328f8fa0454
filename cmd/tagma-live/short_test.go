package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/lab/live"
)

// shortRuns has the flags of one small run for each command. TestShortRuns makes those runs in a
// directory that has bin/tagma and the files of records.
var shortRuns = map[string]string{
	"attacks":        "--only junk --during 1s --pairs 1 --callers 4",
	"bank bench":     "--phases latency --rounds 1 --time 1s",
	"bank fairness":  "--only readers",
	"bank restore":   "--records 500 --skip 9",
	"bank run":       "--nodes 8 --callers 4 --accounts 1000 --period 200ms --time 1m",
	"flips":          "--count 2",
	"hosts copies":   "--conditions idle --copies move --mib 1",
	"hosts overload": "--rates 10 --values 4096 --loads 0.8 --time 1s",
	"hosts soak":     "--nodes 8 --time 30s --period 1s --seed 1",
	"kills":          "--single 1 --all 1 --period 50ms",
	"liars":          "--nodes 8 --only removal --rate 50",
	"mix":            "--seed 1 --time 5s --entries bank,watches,kill,pause,hoard,cut,firewall,liar,add",
	"queue-upgrade":  "",
	"scale balance":  "--nodes 8 --items 2000 --zipf 0.8 --readers 2 --time 1s --zipf-time 1s",
	"scale grow":     "--nodes 8 --records 4000 --slow 30s --balance-floor 16KiB",
	"scale nodes":    "--nodes 8 --time 1s",
	"scale split":    "--mib 16 --rate 20",
	"show crash":     "--rounds 3",
	"show full":      "",
	"show idle":      "--time 1s",
	"show primary":   "--rounds 1",
	"show records":   "--byzantine 2=lie",
	"show replicas":  "--time 1s",
	"show restore":   "--megabytes 1 --time 1s",
	"show scans":     "--keys 1000 --time 1s",
	"show steady":    "--time 1s",
	"show sync":      "",
	"show table":     "--time 1s",
	"show zones":     "--time 1s",
	"soak":           "--minutes 0.1 --warmup 0",
	"zones":          "--nodes 6 --faults silent",
}

// startedBy names, for each hidden command, a short run that starts it as a child process.
var startedBy = map[string]string{"attacker": "attacks", "worker": "hosts soak"}

func TestEveryCommandHasAShortRun(t *testing.T) {
	unused := maps.Clone(shortRuns)
	for name, cmd := range leaves(live.Command()) {
		if _, started := shortRuns[startedBy[name]]; cmd.Hidden && started {
			continue
		}
		flags, found := shortRuns[name]
		if !found {
			t.Errorf("tagma-live %s has no short run; add one to shortRuns", name)
		}
		if err := cmd.ParseFlags(strings.Fields(flags)); err != nil {
			t.Errorf("the short run of %s: %v", name, err)
		}
		delete(unused, name)
	}
	if len(unused) > 0 {
		t.Errorf("shortRuns has %q, which are not commands", slices.Sorted(maps.Keys(unused)))
	}
}

// leaves returns the commands that have no subcommands, by their names without "tagma-live".
func leaves(cmd *cobra.Command) map[string]*cobra.Command {
	found := map[string]*cobra.Command{}
	if !cmd.HasSubCommands() {
		found[strings.TrimPrefix(cmd.CommandPath(), "tagma-live ")] = cmd
	}
	for _, sub := range cmd.Commands() {
		maps.Copy(found, leaves(sub))
	}
	return found
}
