package client

import (
	"context"
	"errors"
	"sync"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// PutAll is [Table.Put] for many keys, and returns an error or nil for each. The puts are not
// atomic, and those of one key run in any order.
//
// It is meant for bulk loads, and favours throughput over latency: a shard gets up to 1,024 puts in
// one request, and at least 512 KiB may be in flight to it. It returns when the slowest shard has
// answered, so a large load should make concurrent calls, each for one shard; see [Table.ShardOf].
func (t *Table) PutAll(ctx context.Context, ops []kv.Put) []error {
	b, all := bulkPut{t, ops, make([]error, len(ops))}, make([]int, 0, len(ops))
	var refusal error // it ends the call, because each further check could wait as long
	for i, op := range ops {
		if refusal == nil {
			refusal = t.checkWrite(ctx, op)
		}
		if b.errs[i] = refusal; refusal == nil {
			all = append(all, i)
		}
	}
	b.send(ctx, all, false)
	return b.errs
}

// bulkPut is one call of PutAll. Its methods name puts by their indices.
type bulkPut struct {
	table *Table
	ops   []kv.Put
	errs  []error
}

// send puts to the shards that are known to hold the keys. Like follow, it sends a put again
// only after a definite refusal, and only once after a missing shard.
func (b *bulkPut) send(ctx context.Context, puts []int, restarted bool) {
	tree, byShard := b.table.tree.Load(), map[*shardNode][]int{}
	for _, i := range puts {
		n := tree.leaf(tree.table.Locate(b.ops[i].Key))
		byShard[n] = append(byShard[n], i)
	}
	var sending sync.WaitGroup
	for n, puts := range byShard {
		sending.Go(func() {
			b.sendTo(ctx, b.table.home.shardClient(b.table, n, withHeader), puts)
			var again []int
			gone := false
			for _, i := range puts {
				if err := b.errs[i]; isSplit(err) && n.children.Load() != nil {
					again = append(again, i)
				} else if errors.Is(err, errShardGone) && !restarted {
					again, gone = append(again, i), true
				}
			}
			b.send(ctx, again, restarted || gone)
		})
	}
	sending.Wait()
}

// sendTo puts through the client of a shard.
func (b *bulkPut) sendTo(ctx context.Context, c *Client, puts []int) {
	calls, sent := make([]*conn.Call, 0, len(puts)), make([]int, 0, len(puts))
	for _, i := range puts {
		var raw []byte
		if raw, b.errs[i] = c.encode(ctx, b.ops[i]); b.errs[i] == nil {
			calls, sent = append(calls, &conn.Call{Op: raw, Checked: true, FanOut: true, Effect: effectOfAnswer}), append(sent, i)
		}
	}
	session := c.conn.Router.Bind(conn.Binding{Keyspace: string(c.conn.Name), Bulk: true})
	mark, revision := session.Fresh.Mark(), int64(0)
	explained := map[string]error{} // by refusal, because an explanation may take several reads
	var again []int                 // need another secret
	for at, out := range session.DoAll(ctx, calls) {
		result, err := kv.Result{}, out.Err
		if err == nil {
			result, err = decodeAnswer(out.Result)
		}
		var other []byte
		if other, err = c.withOtherSecret(ctx, calls[at].Op, err); other != nil {
			again = append(again, sent[at])
		} else if _, _, err = replyOf[kv.PutReply](result, err); err == nil {
			revision = max(revision, result.Revision)
		} else if !Unknown(err) {
			refusal := err.Error()
			if explained[refusal] == nil {
				explained[refusal] = b.table.explain(ctx, c.explainRefusal(ctx, result.Reply, err))
			}
			err = explained[refusal]
		}
		b.errs[sent[at]] = err
	}
	if revision > 0 {
		session.Fresh.Agreed(mark, uint64(revision), false)
	}
	if len(again) > 0 {
		b.sendTo(ctx, c.AsLogin(c.as.user, c.secretOf(c.as.user)), again)
	}
}
