package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/service"
)

// A program with its own machine has the commands of tagma, without those of the key-value store.
// All help and advice is written for tagma, here and in the packages below. This file fits it to
// the program: `tagma status` becomes `queue status`, and `tagma put`, which the program lacks, stays.

// storeCommands, and storeFlags, are of use only with the key-value store.
var (
	storeCommands = strings.Fields("put get del txn watch table compaction defrag lease lock elect demo gateway auth user role load dump import snapshot bench check sim")
	storeFlags    = strings.Fields("user table skip-history with-auth finish keep-access restore-access no-ttl max-revisions login")
)

const backupSection = "Backup and migration"

const programHelp = `%s runs and operates a Byzantine-fault-tolerant service that is built on Tagma.
Its commands are those of tagma, so Tagma's manual applies.

Common flags have an environment variable, such as TAGMA_DIR for --dir.

` + exitCodeHelp

const programExamples = `  tagma init --dir shop --nodes 4
  tagma start shop/node-0        # and likewise the others, each in its own terminal
  tagma status --dir shop`

// programRoot makes the commands of a program with its own machine from those of tagma.
func (a *app) programRoot(tagma *cobra.Command) *cobra.Command {
	name := filepath.Base(a.invoked)
	root := &cobra.Command{Use: name, Long: fmt.Sprintf(programHelp, name), Example: programExamples,
		SilenceUsage: true, SilenceErrors: true, Args: tagma.Args, PersistentPreRunE: tagma.PersistentPreRunE, RunE: tagma.RunE}
	root.PersistentFlags().AddFlagSet(tagma.PersistentFlags())
	if s, ok := a.machine.(*service.Service); ok {
		addSection(root, "Service", a.callCmd(s), a.followCmd(s))
	}
	sections := map[string][]*cobra.Command{}
	for _, cmd := range tagma.Commands() {
		section := cmd.GroupID
		switch cmd.Name() {
		case "receipt": // a receipt is checked in Go, but restore and verify take an anchor
			cmd, section = groupCmd("receipt", "Write a trust anchor for verify and restore"), backupSection
			cmd.AddCommand(a.receiptAnchorCmd())
		case "restore":
			cmd.Use, cmd.Short, cmd.Long, cmd.Example = "restore BACKUP", "Restore a whole backup, or one keyspace of it", programRestoreHelp, programRestoreExamples
			cmd.Flag("dry-run").Hidden, cmd.Flag("save").Hidden = true, true // they list keys
		}
		if !slices.Contains(storeCommands, cmd.Name()) {
			sections[section] = append(sections[section], cmd)
		}
	}
	for _, section := range tagma.Groups() {
		if commands := sections[section.ID]; commands != nil {
			addSection(root, section.ID, commands...)
		}
	}
	root.AddCommand(sections[""]...)
	fitHelp(root, func(text string) string { return rename(commandInHelp, text, name) })
	return root
}

func fitHelp(cmd *cobra.Command, fit func(string) string) {
	cmd.Short, cmd.Long, cmd.Example = fit(cmd.Short), fit(cmd.Long), fit(cmd.Example)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		f.Usage, f.Hidden = fit(f.Usage), f.Hidden || slices.Contains(storeFlags, f.Name)
	})
	for _, sub := range cmd.Commands() {
		fitHelp(sub, fit)
	}
}

// These match what precedes a command of tagma, and its first word. Advice may repeat a name that a
// user or a node has chosen, so there a command must be set off, and text in double quotes is passed over.
var (
	commandInHelp   = regexp.MustCompile(`(^|[^\w/.-])tagma ([a-z-]+)`)
	commandInAdvice = regexp.MustCompile(`"(?:\\.|[^"\\])*"|(` + "`" + `|\n  |&& |: )tagma ([a-z-]+)`)
	commandInLine   = regexp.MustCompile(`(^|&& )tagma ([a-z-]+)`)
)

func rename(command *regexp.Regexp, text, name string) string {
	return command.ReplaceAllStringFunc(text, func(found string) string {
		parts := command.FindStringSubmatch(found)
		if parts[2] == "" || slices.Contains(storeCommands, parts[2]) {
			return found
		}
		return parts[1] + name + " " + parts[2]
	})
}

// fitAdvice puts the running program into the commands that a text suggests.
func (a *app) fitAdvice(text string) string {
	if a.machine != nil { // a demo cluster is of no use to it
		text = strings.Replace(text, "run `tagma demo`, or ", "run `tagma init`, or ", 1)
	}
	return a.fit(commandInAdvice, text)
}

// fitLine does so for a text that is a command line.
func (a *app) fitLine(line string) string { return a.fit(commandInLine, line) }

func (a *app) fit(command *regexp.Regexp, text string) string {
	if a.machine == nil {
		return text
	}
	return rename(command, text, shell.Word(a.invoked))
}

const jsonText = `"(?:\\.|[^"\\])*"`

// adviceInJSON matches the fields of a report that hold advice, as a string or a list of them.
var (
	adviceInJSON = regexp.MustCompile(`"(?:advice|next|notes|warnings?)":(?:` + jsonText + `|\[(?:` + jsonText + `,?)*\])`)
	textInJSON   = regexp.MustCompile(jsonText)
)

// writeReport is writeJSON for a value that may hold advice.
func (a *app) writeReport(value any) error {
	var report strings.Builder
	if a.machine == nil {
		return writeJSON(a.out, value)
	} else if err := writeJSON(&report, value); err != nil {
		return err
	}
	_, err := io.WriteString(a.out, adviceInJSON.ReplaceAllStringFunc(report.String(), func(field string) string {
		return textInJSON.ReplaceAllStringFunc(field, a.fitJSONText)
	}))
	return err
}

func (a *app) fitJSONText(literal string) string {
	var text string
	var fitted strings.Builder
	if json.Unmarshal([]byte(literal), &text) != nil || writeJSON(&fitted, a.fitLine(a.fitAdvice(text))) != nil {
		return literal
	}
	return strings.TrimSuffix(fitted.String(), "\n")
}
