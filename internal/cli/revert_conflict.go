package cli

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/revert"
)

// explainConflict discards a new plan that has written nothing, because a repetition would meet the same conflict.
func (r *reverter) explainConflict(conflict *revert.ConflictError, p *revert.Plan, resumed bool) error {
	key := keyOrItem(conflict.Key, conflict.Item)
	partial := "to accept transactions that are undone in part, run `" + r.command(p.Span(), "--yes", "--partial") + "`" //quoted: by that method
	if !conflict.Begun && !resumed {
		refusal := advice.Refuse("stop the writers and repeat the command; "+partial,
			"nothing was reverted, because %s was written during the revert, which would then undo a transaction in part", key)
		return errors.Join(refusal, p.Remove())
	}
	again := "run `" + r.cancelCommand() + "` and then `" + r.command(p.Span(), "--yes") + "`" //quoted: by those methods
	again += ", which also undoes their writes, but loses the old values if the history has been compacted"
	return advice.Wrap(conflict, "stop the writers, and "+again+"; "+partial,
		"the revert is unfinished, because %s was written after its plan, and a transaction may be undone in part", key)
}
