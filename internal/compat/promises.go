package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Superset requires that facts, observed of this build, include every line of a file
// that scripts/golden.sh recorded by running the same test on the released source.
func Superset(t testing.TB, file string, facts []string) {
	t.Helper()
	if os.Getenv("RECORD_RELEASE") != "" {
		lines := slices.Compact(slices.Sorted(slices.Values(facts)))
		check(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	}
	released, err := os.ReadFile(file)
	check(t, err)
	for line := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
		if !slices.Contains(facts, line) {
			t.Errorf("released, but missing or changed in this build: %s", line)
		}
	}
}

// Commands lists a command and its subcommands under all their aliases, and the name,
// type and shorthand of each flag that they accept.
func Commands(cmd *cobra.Command) (facts []string) {
	var below []string
	add := func(f *pflag.Flag) {
		below = append(below, fmt.Sprintf("--%s %s", f.Name, f.Value.Type()))
		if f.Shorthand != "" {
			below = append(below, fmt.Sprintf("--%s -%s", f.Name, f.Shorthand))
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	for _, sub := range cmd.Commands() {
		below = append(below, Commands(sub)...)
	}
	for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
		facts = append(facts, name)
		for _, fact := range below {
			facts = append(facts, name+" "+fact)
		}
	}
	return facts
}
