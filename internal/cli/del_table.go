package cli

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// jsonTableDelete is the answer of a table to a delete.
type jsonTableDelete struct {
	jsonDelete
	Before string `json:"cursor_before,omitempty"`
}

// deleteInTable also reports a cursor at which the deleted keys can still be read, because a table has no one revision for that.
func (a *app) deleteInTable(ctx context.Context, t *client.Table, op kv.DeleteRange, p *printer) error {
	before, _ := t.Page(ctx, kv.Range{Interval: op.Interval, Limit: 1, KeysOnly: true, NoCount: true}, "") // a user may delete what it cannot read
	result, err := t.ExecuteAll(ctx, op, nil)
	reply, _ := result.Reply.(kv.DeleteReply)
	if err == nil && p.format == "json" {
		return writeJSON(p.out, jsonTableDelete{jsonDelete{&jsonHeader{p.cluster, result.Revision}, reply.Deleted, jsonPairs(reply.Prev)}, before.Cursor})
	}
	undo := "to read the deleted keys, give get or dump --cursor " + before.Cursor
	if before.Cursor != "" && client.Unknown(err) { // in the error, because JSON output has no notices
		cause, next := advice.Split(err)
		return advice.Wrap(err, advice.Join(undo, next), "%s", cause)
	} else if before.Cursor != "" && reply.Deleted > 0 {
		a.notice("%s", undo)
	}
	if err != nil {
		return err
	}
	return p.answer(reply, result.Revision)
}
