package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// removed lists the facts of the last release that this build has dropped on purpose.
// The changelog gives the step for each.
var removed = []string{
	"tagma init --protocol int",
	"notes init --protocol int",
	"tagma init: TAGMA_PROTOCOL",
	"tagma sim --protocol int",
	"tagma sim: TAGMA_PROTOCOL",
	"auth disable: .logged_in array",               // no login outlasts the command
	"dump --table notes (stderr): .warning string", // it warned of half transactions
	"config set legacy-logins on",
	"init --set legacy-logins=on",
}

// Superset requires that facts, observed of this build, include every line of the file
// NAME.RELEASE.txt, which scripts/golden.sh recorded by running the same test on the
// source of the release. The lines in removed are exempt.
func Superset(t testing.TB, name string, facts []string) {
	t.Helper()
	facts = slices.Compact(slices.Sorted(slices.Values(facts)))
	if release := os.Getenv("RECORD_RELEASE"); release != "" {
		check(t, os.WriteFile(name+"."+release+".txt", []byte(strings.Join(facts, "\n")+"\n"), 0o644))
		return
	}
	files, err := filepath.Glob(name + ".*.txt")
	if len(files) == 0 {
		t.Fatalf("no release is recorded in %s.*.txt (%v); run make golden", name, err)
	}
	for _, file := range files {
		released, err := os.ReadFile(file)
		check(t, err)
		for line := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
			if _, found := slices.BinarySearch(facts, line); !found && !slices.Contains(removed, line) {
				t.Errorf("%s: released, but missing or changed in this build: %s", filepath.Base(file), line)
			}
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
