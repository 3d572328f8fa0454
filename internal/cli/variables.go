package cli

import (
	_ "embed" // for variables.txt
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const variablePrefix = "TAGMA_"

// variablesWithoutFlag are read by package s3, or set by tagma-live for the processes that it starts.
var variablesWithoutFlag = []string{"TAGMA_S3_SSE", "TAGMA_S3_SSE_KMS_KEY_ID", "TAGMA_LIVE_ISOLATED"}

// serviceLink matches the NAME=VALUE that Kubernetes gives each pod for a service whose name is or begins with tagma.
var serviceLink = regexp.MustCompile(`^TAGMA(_\w+)?_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=)`)

// Commands share their environment, so a flag that a release adds would take up a variable that is meant
// for another command, and break a script. Flags therefore read variables only in three cases:
//
//   - The command is a server, whose environment is its configuration.
//   - The command and the flag are in releasedVariables. The flag --cursor of get and dump is not, because
//     a command that a watch runs would read old values.
//   - The command is newer than that list, and the flag is one of commonFlags.
var (
	//go:embed variables.txt
	releasedVariables string
	commonFlags       = strings.Fields("dir keyspace table user via timeout trust-age write-out operator propose expires wait")
)

// serverAnnotation marks a command that runs until it is stopped.
const serverAnnotation = "server"

func readsVariable(cmd *cobra.Command, flag string) bool {
	if cmd.Annotations[serverAnnotation] != "" {
		return true
	}
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	_, rest, released := strings.Cut(releasedVariables, "\n"+path+": ")
	if !released {
		return slices.Contains(commonFlags, flag)
	}
	flags, _, _ := strings.Cut(rest, "\n")
	return slices.Contains(strings.Fields(flags), flag)
}

// variablesOf returns the variable of each name by which a command accepts a flag, the flag's own first.
// There are none unless readsVariable is true.
func variablesOf(cmd *cobra.Command, flag string) []string {
	if !readsVariable(cmd, flag) {
		return nil
	}
	names := []string{flag}
	for alias, own := range etcdAliases {
		if own == flag && cmd.Flags().Lookup(alias) != nil {
			names = append(names, alias)
		}
	}
	slices.Sort(names[1:])
	for i, name := range names {
		names[i] = variablePrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
	}
	return names
}

// setVariablesOf returns those of a flag's variables that are set. The first one counts. An empty one with
// etcd's name is not set, as in etcd: it would otherwise turn off what the configuration file has turned on.
func setVariablesOf(cmd *cobra.Command, flag string) []string {
	all := variablesOf(cmd, flag)
	return slices.DeleteFunc(slices.Clone(all), func(variable string) bool {
		value, set := os.LookupEnv(variable)
		return !set || value == "" && variable != all[0]
	})
}

// fromEnvironment sets flags that the command line leaves alone from TAGMA_ variables.
func fromEnvironment(cmd *cobra.Command) error {
	for _, name := range flagNames(cmd) {
		set := setVariablesOf(cmd, name)
		if len(set) == 0 || cmd.Flags().Changed(name) {
			continue
		}
		if err := cmd.Flags().Set(name, os.Getenv(set[0])); err != nil {
			return usage("unset it or correct its value", "variable %s: %v", set[0], err)
		}
	}
	return nil
}

// variableSources returns a clause for each flag that an error mentions, and whose value is that of a variable
// with etcd's name. A name such as TAGMA_KEY_FILE may have been meant for something else.
func variableSources(cmd *cobra.Command, text string) (clauses string) {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" ,;:`", r) })
	for _, name := range flagNames(cmd) {
		set := setVariablesOf(cmd, name)
		if len(set) > 0 && set[0] != variablesOf(cmd, name)[0] && os.Getenv(set[0]) == cmd.Flag(name).Value.String() && slices.Contains(words, "--"+name) {
			clauses += fmt.Sprintf(" (the variable %s sets --%s)", set[0], name)
		}
	}
	return clauses
}

// ignoredVariables returns a warning for each TAGMA_ variable that no command knows, or that another
// overrides. One of another command gets none, because commands share their environment. Values may be secret.
func ignoredVariables(cmd *cobra.Command) (warnings []string) {
	for _, name := range flagNames(cmd) {
		set := setVariablesOf(cmd, name)
		for _, variable := range set {
			if os.Getenv(variable) != os.Getenv(set[0]) {
				warnings = append(warnings, fmt.Sprintf("the variable %s has no effect, because %s sets the same flag; unset one of them", variable, set[0]))
			}
		}
	}
	for _, entry := range slices.Sorted(slices.Values(os.Environ())) {
		variable, _, _ := strings.Cut(entry, "=")
		name, ours := strings.CutPrefix(variable, variablePrefix)
		if !ours || serviceLink.MatchString(entry) || knowsVariable(cmd, variable) || knowsVariable(cmd.Root(), variable) {
			continue
		}
		next := "correct its name or unset it"
		if instead := insteadOfEtcdFlag(strings.ToLower(strings.ReplaceAll(name, "_", "-"))); instead != "" {
			next = "in place of etcd's flag of that name, " + instead
		}
		warnings = append(warnings, fmt.Sprintf("the variable %s has no effect, because no command reads it; %s", variable, next))
	}
	return warnings
}

// knowsVariable reports whether a variable has an effect on a command, or on one below it.
func knowsVariable(cmd *cobra.Command, variable string) bool {
	known := slices.Contains(variablesWithoutFlag, variable)
	visit := func(f *pflag.Flag) {
		known = known || f.Name != "help" && slices.Contains(variablesOf(cmd, f.Name), variable)
	}
	cmd.Flags().VisitAll(visit)
	cmd.PersistentFlags().VisitAll(visit) // they join the others only in the command that runs
	return known || slices.ContainsFunc(cmd.Commands(), func(sub *cobra.Command) bool { return knowsVariable(sub, variable) })
}
