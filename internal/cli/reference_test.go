package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/test/reference"
)

// sharedFrom is the number of commands from which the reference describes their flag only once.
const sharedFrom = 10

// TestReference renders the help of all commands as one Markdown page. Help is plain text, so it goes into code blocks.
func TestReference(t *testing.T) {
	root := (&app{}).root()
	root.InitDefaultCompletionCmd()
	shared := sharedFlags(root)
	var index, sections strings.Builder
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			fmt.Fprintf(&index, "| [`%s`](#tagma-%[1]s) | %s |\n", cmd.Name(), cmd.Short)
			referenceSection(&sections, cmd, "##", shared)
		}
	}
	reference.Check(t, "docs/reference/cli.md", "the commands' help in internal/cli", "# CLI reference\n\n"+
		"See also [environment variables and exit codes](configuration-and-limits.md).\n\n"+
		"| Command | Purpose |\n|---|---|\n"+index.String()+
		"\n## Shared flags\n\nEvery command accepts:\n\n```text\n"+root.PersistentFlags().FlagUsages()+"```\n\n"+
		"Each command names those of the following that it accepts, with its own default if that differs:\n\n"+
		"```text\n"+shared.FlagUsagesWrapped(120)+"```\n"+sections.String())
}

// sharedFlags returns the flags that many commands describe alike, each with its most frequent description and default.
func sharedFlags(root *cobra.Command) *pflag.FlagSet {
	alike := map[string][]*pflag.Flag{}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				sub.LocalFlags().VisitAll(func(f *pflag.Flag) {
					key := strings.Join([]string{f.Name, f.Usage, f.DefValue}, "\n")
					alike[key] = append(alike[key], f)
				})
				visit(sub)
			}
		}
	}
	visit(root)
	keys := slices.Sorted(maps.Keys(alike))
	slices.SortStableFunc(keys, func(a, b string) int { return len(alike[b]) - len(alike[a]) })
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, key := range keys {
		if f := alike[key][0]; len(alike[key]) >= sharedFrom && shared.Lookup(f.Name) == nil {
			shared.AddFlag(f)
		}
	}
	return shared
}

// splitFlags returns the flags that a command's section must describe, and the names of the others.
func splitFlags(cmd *cobra.Command, shared *pflag.FlagSet) (own *pflag.FlagSet, others []string) {
	own = pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch usual := shared.Lookup(f.Name); {
		case f.Hidden:
		case usual == nil || usual.Usage != f.Usage:
			own.AddFlag(f)
		case usual.DefValue != f.DefValue:
			others = append(others, fmt.Sprintf("`--%s` (default `%s`)", f.Name, f.DefValue))
		default:
			others = append(others, "`--"+f.Name+"`")
		}
	})
	return own, others
}

func referenceSection(page *strings.Builder, cmd *cobra.Command, heading string, shared *pflag.FlagSet) {
	fmt.Fprintf(page, "\n%s %s\n\n%s.\n", heading, cmd.CommandPath(), cmd.Short)
	if cmd.Name() == "completion" {
		page.WriteString("`tagma completion --help` lists the shells.\n")
		return
	}
	var parts []string
	add := func(title, text string) {
		if text != "" {
			parts = append(parts, title+strings.TrimRight(text, "\n"))
		}
	}
	if !cmd.HasSubCommands() || cmd.Use != cmd.Name() {
		add("", cmd.UseLine())
	}
	own, others := splitFlags(cmd, shared)
	add("", cmd.Long)
	add("Aliases: ", strings.Join(cmd.Aliases, ", "))
	add("Examples:\n", cmd.Example)
	add("Flags:\n", own.FlagUsagesWrapped(120))
	if len(parts) > 0 {
		fmt.Fprintf(page, "\n```text\n%s\n```\n", strings.Join(parts, "\n\n"))
	}
	if len(others) > 0 {
		fmt.Fprintf(page, "\n[Shared flags](#shared-flags): %s\n", strings.Join(others, ", "))
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			referenceSection(page, sub, heading+"#", shared)
		}
	}
}
