package cli

import (
	"cmp"
	"os"
	"regexp"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shell"
)

// clusterCommand matches a suggested command, in backquotes, whose --dir names the running
// cluster. That of init, restore and recover quorum names a directory to create.
var clusterCommand = regexp.MustCompile("^`tagma (recover( --yes)?|(status|doctor|events|upgrade|evidence (ls|show|export)|config (ls|set)|table (compact|delete|upgrade)|" +
	"(node|group|keyspace|client|operator) [a-z]+)( [^`]*)?)`")

// grantCommand matches the command that a denial suggests. The operators run it, with another --dir than the denied key's.
var grantCommand = regexp.MustCompile("^`tagma client add [0-9a-f]{64} ")

// quotedText matches a name in double quotes, or a suggested command. Whichever begins first hides
// what is inside it, so a name that looks like a command is not taken for one.
var quotedText = regexp.MustCompile(`"(\\.|[^"\\])*"|` + "`[^`]*`")

// dirFlag returns the --dir that another command needs to find this one's cluster, with a
// leading space. It is empty if that command finds the cluster without the flag.
func (a *app) dirFlag() string {
	if a.dir == cmp.Or(os.Getenv("TAGMA_DIR"), defaultDir) {
		return ""
	}
	return " --dir " + shell.Word(a.dir)
}

// reachFlags is dirFlag with this command's --via.
func (a *app) reachFlags() string {
	if via := a.routing.via.String(); via != "" {
		return a.dirFlag() + " --via " + shell.Word(via)
	}
	return a.dirFlag()
}

// forThisCluster adds this command's --dir and --via to the commands that a next step suggests,
// so that they reach the same cluster when they are pasted. JSON output keeps the bare commands.
func (a *app) forThisCluster(next string) string {
	if a.format == "json" {
		return next
	}
	flags := a.reachFlags()
	return quotedText.ReplaceAllStringFunc(next, func(command string) string {
		before, after := shell.CutFlags(strings.TrimSuffix(command, "`"))
		forThisKey := clusterCommand.MatchString(command) && !grantCommand.MatchString(command)
		if !forThisKey || strings.Contains(before, " --dir") || strings.Contains(before, " --via") {
			return command
		}
		return before + flags + after + "`"
	})
}
