package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// invocation is a parsed command line. Its command's flags also hold the values from the
// environment and the configuration file.
type invocation struct {
	cmd   *cobra.Command
	args  []string
	typed map[string][]string // by flag: its values on the command line, in order
}

// newInvocation parses the command line again, because a flag keeps only its last value.
func newInvocation(cmd *cobra.Command, line, args []string) (invocation, error) {
	in := invocation{cmd, args, map[string][]string{}}
	_, rest, err := cmd.Root().Find(line)
	if err != nil || cmd.DisableFlagParsing {
		return in, err
	}
	return in, cmd.Flags().ParseAll(rest, func(f *pflag.Flag, value string) error {
		in.typed[f.Name] = append(in.typed[f.Name], value)
		return nil
	})
}

// has reports whether a flag is set from any source. An empty or false value does not count.
func (in invocation) has(name string) bool {
	f := in.cmd.Flags().Lookup(name)
	return f != nil && f.Changed && f.Value.String() != "" && (f.Value.Type() != "bool" || f.Value.String() == "true")
}

// flagRule names flags that have no effect under a condition.
type flagRule struct {
	commands string                // paths below tagma, separated by ", "; empty: every command that has the flags
	flags    string                // separated by spaces
	when     func(invocation) bool // nil: always
	reason   string                // continues "--flag has no effect"
	// instead is set if ignoring the flag would mislead the user about what was done.
	// The flag is then a usage error, with this next step.
	instead string
}

func (r flagRule) applies(in invocation) bool {
	path := strings.TrimPrefix(in.cmd.CommandPath(), in.cmd.Root().Name()+" ")
	return (r.commands == "" || slices.Contains(strings.Split(r.commands, ", "), path)) && (r.when == nil || r.when(in))
}

func repeatable(f *pflag.Flag) bool {
	switch f.Value.(type) {
	case pflag.SliceValue, *coordinators:
		return true
	}
	return false
}

// ignoredFlags finds the flags on the command line that will have no effect. Variables
// and configuration files are shared between commands, so they are never reported.
func ignoredFlags(cmd *cobra.Command, line, args []string) (warnings []string, _ error) {
	in, err := newInvocation(cmd, line, args)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(in.typed)) {
		if values := slices.Compact(in.typed[name]); len(values) > 1 && !repeatable(in.cmd.Flags().Lookup(name)) {
			if mistakenForList(in, name) {
				return nil, usage("run the command once for each value", "--%s is given more than once, but takes one value", name)
			}
			warnings = append(warnings, fmt.Sprintf("--%s is given more than once; only the last value is used", name))
		}
	}
	for _, r := range flagRules {
		for _, name := range strings.Fields(r.flags) {
			switch {
			case in.typed[name] == nil || !r.applies(in):
			case r.instead != "" && in.has(name):
				return nil, usage(r.instead, "--%s has no effect %s", name, r.reason)
			default:
				warnings = append(warnings, fmt.Sprintf("--%s has no effect %s", name, r.reason))
			}
		}
	}
	return warnings, nil
}

// checkFlags warns about or refuses every flag that the command would ignore.
func (a *app) checkFlags(cmd *cobra.Command, args []string) error {
	warnings, err := ignoredFlags(cmd, a.line, args)
	for _, text := range warnings {
		a.warn(cmd, text)
	}
	return err
}

// warn prints a warning in the format of the command's standard error.
func (a *app) warn(cmd *cobra.Command, text string) {
	logFormat, _ := cmd.Flags().GetString("log-format") // empty where there is no such flag
	if a.format == "json" || strings.EqualFold(logFormat, "json") {
		_ = writeJSON(a.err, map[string]string{"warning": text}) // there is nowhere to report a failure
	} else {
		a.notice("warning: %s", text)
	}
}
