package client

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// A deletion can be delayed for any time, and a restore may replace the table meanwhile. Table.Drop therefore
// deletes a shard only at a revision from before the restore, which makes revisions jump. But writers change
// the revision too, faster than a client can read and use it. So the deletion moves ahead of them:
//
//  1. It reads the shard's revision, checks that the table was not restored, and sends a kv.Drop for that revision.
//  2. If that fails, it asks the shard to admit no new transactions, whose locks would make the kv.Drop wait.
//  3. It repeats step 1, but names a revision that the writers have not reached, and sends a kv.Skip to
//     that revision in the same request. A restored shard is beyond it, and refuses both.
//
// A restore jumps to machine.BumpTarget, or by 2 if an operator has bumped the shard beyond that. Step 3 then
// relies on the check alone.
//
// For example, the deletion reads revision 100, and its kv.Drop finds 110. It then reads 120, and sends
// Skip(160) and Drop(160). They succeed if the shard has come to 130, and fail if a restore has set it to 6·10¹².

// maxLead bounds the revisions that a deletion skips. It is what machine.BumpTarget, to which a
// restore jumps, gains in a second.
const maxLead = 100_000

var errShardBusy = errors.New("another client keeps writing to it")

func (d shardDeletion) drop(ctx context.Context) (err error) {
	pause := tablePause{token: rand.Uint64(), paused: map[*shardNode]*Client{}}
	defer func() {
		if err != nil {
			pause.resume(ctx)
		}
	}()
	var lead int64
	for retry := newBackoff(ctx, d.c); ; {
		revision, err := d.revisionToDrop(ctx)
		if err != nil {
			return err
		}
		reply, found, err := d.dropAt(ctx, revision+lead, lead > 0)
		if err != nil {
			return err
		}
		if reply.Succeeded {
			_, _ = d.c.As("").currentRevision(ctx) // waits for the replicas, which also finish without that
			return nil
		}
		if !retry.wait(ctx, 0) {
			return errShardBusy
		}
		if d.c.part.mode == asKeyspace { // a shard that has split has no writers
			lead = min(max(4*(found-revision), 0), maxLead)
			_ = pause.add(ctx, d.c, true) // it only improves the next attempt's chances
		}
	}
}

// revisionToDrop returns the condition of the shard's kv.Drop, which is 0 if there is none.
func (d shardDeletion) revisionToDrop(ctx context.Context) (int64, error) {
	t := d.c.part.table
	if t == nil || t.opened == 0 {
		return 0, nil
	}
	revision, err := d.c.As("").currentRevision(ctx)
	if err != nil {
		return 0, err
	}
	return revision, t.checkNotReplaced(ctx)
}

// dropAt sends a kv.Drop, and also returns the revision that it has found.
func (d shardDeletion) dropAt(ctx context.Context, revision int64, skip bool) (kv.TxnReply, int64, error) {
	drop := kv.Drop{Revision: revision, Lock: true}
	if !skip {
		return execute[kv.TxnReply](ctx, d.c, drop)
	}
	out := d.c.conn.DoAll(ctx, []*conn.Call{
		{Op: d.c.envelope(kv.Skip{Revision: revision}).Encode(), Checked: true, Transient: true},
		{Op: d.c.envelope(drop).Encode(), Checked: true, Effect: effectOfAnswer},
	})[1] // if the skip has failed, so has the drop
	if out.Err != nil {
		return kv.TxnReply{}, 0, d.c.explainRefusal(ctx, nil, out.Err)
	}
	result, err := decodeAnswer(out.Result)
	return replyOf[kv.TxnReply](result, d.c.explainRefusal(ctx, result.Reply, err))
}
