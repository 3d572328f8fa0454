package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/cli"
)

var roff = regexp.MustCompile(`\\f[BIRP]|\\&|\\(.)`)

// Markdown would take a * or a <NAME> for markup, and drop it.
func TestPagesKeepEveryWordOfTheHelp(t *testing.T) {
	plain, converted := cli.Commands(), cli.Commands()
	toMarkdown(converted)
	var compare func(help, page *cobra.Command)
	compare = func(help, page *cobra.Command) {
		var out strings.Builder
		if err := doc.GenMan(page, nil, &out); err != nil {
			t.Fatal(err)
		}
		texts := []string{help.Use, help.Short, help.Long, help.Example}
		help.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if _, text := pflag.UnquoteUsage(f); !f.Hidden && f.Deprecated == "" {
				texts = append(texts, "--"+f.Name, text)
			}
		})
		shown := strings.Join(strings.Fields(roff.ReplaceAllString(out.String(), "$1")), " ")
		for _, word := range strings.Fields(strings.Join(texts, " ")) {
			if !strings.Contains(shown, word) {
				t.Errorf("the page of %s lacks %q", help.CommandPath(), word)
			}
		}
		for _, sub := range help.Commands() {
			same := slices.IndexFunc(page.Commands(), func(c *cobra.Command) bool { return c.Name() == sub.Name() })
			compare(sub, page.Commands()[same])
		}
	}
	compare(plain, converted)
}
