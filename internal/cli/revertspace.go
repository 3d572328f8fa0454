package cli

import (
	"fmt"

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
	given := recovercmd.GivenFlags(r.cmd, "at", "until", "client", "by-user", "yes", "leased", "recreate", "partial",
		"prefix", "plan", "write-out")
	compact := "tagma compaction " + shell.Line(append(given, "--current", "--physical")...)
	next = enlarge + ", or free the space with `" + compact + "`" //quoted: above
	return cause, next + ", which deletes all earlier history"
}
