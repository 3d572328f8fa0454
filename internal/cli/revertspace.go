package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/internal/tool/revert"
)

// explainSpace says what a revert without space has done, and how to free some.
func (r *reverter) explainSpace(full *revert.SpaceError, p *revert.Plan) (cause, next string) {
	cause, _ = advice.Split(full.Err)
	cause = fmt.Sprintf("%s; the revert is unfinished; keys that it has deleted to make space: %d", cause, full.Deleted)
	const enlarge = "raise the quota or enlarge the disks"
	if full.Withheld > 0 {
		cause += fmt.Sprintf(", and kept because that could undo a transaction in part: %d", full.Withheld)
		partial := r.command(p.Span(), "--yes", "--partial")
		return cause, enlarge + ", or delete those keys too with `" + partial + "`" //quoted: by that method
	}
	return cause, enlarge + ", or free the space with " + r.compactionCommands(full.Compactions) +
		", which deletes all earlier history"
}

// compactionCommands returns the commands that free the space of a revert's deletes, each in backquotes.
func (r *reverter) compactionCommands(limits []revert.Compaction) string {
	own := []string{"at", "until", "client", "by-user", "yes", "leased", "recreate", "partial", "prefix", "plan",
		"write-out"}
	if len(limits) == 0 {
		words := append(recovercmd.GivenFlags(r.cmd, own...), "--current", "--physical")
		return "`tagma compaction " + shell.Line(words...) + "`"
	}
	given := recovercmd.GivenFlags(r.cmd, append(own, "keyspace", "table")...)
	var commands []string
	for _, x := range limits {
		words := []string{strconv.FormatInt(x.Revision, 10), "--physical", "--keyspace=" + x.Keyspace}
		commands = append(commands, "`tagma compaction "+shell.Line(slices.Concat(words, given)...)+"`")
	}
	return strings.Join(commands, " and ")
}
