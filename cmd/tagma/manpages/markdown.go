package main

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var (
	markup   = regexp.MustCompile("[\\\\`*_<>\\[\\]~&]")
	indented = regexp.MustCompile(`(?m)(^ .*\n?)+`)
)

// optionsWidth fits a terminal of 80 columns, less the page's indentation.
const optionsWidth = 68

// toMarkdown rewrites the help of a command and its subcommands, because package doc reads it as Markdown.
// It also lists the flags as --help does, because that package would leave out the names of their values.
func toMarkdown(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		toMarkdown(sub) // while it still inherits this command's flags
	}
	name, arguments, _ := strings.Cut(cmd.Use, " ")
	cmd.Use, cmd.DisableFlagsInUseLine, cmd.DisableAutoGenTag = strings.TrimSpace(name+" "+escape(arguments)), true, true
	flags := cmd.LocalFlags().FlagUsagesWrapped(optionsWidth) + cmd.InheritedFlags().FlagUsagesWrapped(optionsWidth)
	cmd.Short, cmd.Long = escape(cmd.Short), description(cmp.Or(cmd.Long, cmd.Short))+"\n\n# OPTIONS"+verbatim(flags)
	cmd.PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	cmd.ResetFlags()
	cmd.InitDefaultHelpFlag()
	cmd.Flags().Lookup("help").Hidden = true
}

func escape(text string) string { return markup.ReplaceAllString(text, `\$0`) }

func verbatim(lines string) string {
	const fence = "~~~"
	return strings.Join([]string{"", "", fence, strings.TrimSuffix(lines, "\n"), fence, "", ""}, "\n")
}

// description keeps the layout of indented lines.
func description(text string) string {
	prose, blocks := indented.Split(text, -1), indented.FindAllString(text, -1)
	out := escape(prose[0])
	for i, block := range blocks {
		out += verbatim(block) + escape(prose[i+1])
	}
	return out
}
