package client

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// AnyAge as the maxAge of a stale read accepts any state that the group has really had. It suits a read whose
// revision a later transaction compares, because an old value then only costs a retry.
const AnyAge = session.AnyAge

// GetStale is [Client.Get] from the nearest f+1 replicas, and not from a quorum.
//
// The result is a state that the group has really had, even if f replicas lie. It includes every write that was
// acknowledged more than maxAge before the call, and every write that was acknowledged to this client before the call.
// Within those bounds a later read may see an earlier state, and a user whose rights were revoked can still read.
//
// About twice in maxAge, a read also asks all replicas how far the group has come. A read is an ordinary one if the last
// such question is older than maxAge, while its keyspace moves, through a coordinator, and if maxAge is not positive.
// A refusal always comes from a quorum.
func (c *Client) GetStale(ctx context.Context, key []byte, maxAge time.Duration) (pair kv.KV, ok bool, err error) {
	reply, _, err := c.getOne(ctx, key, maxAge)
	if err != nil || len(reply.KVs) == 0 {
		return pair, false, err
	}
	return reply.KVs[0], true, nil
}

// getOne reads one key, and also returns a revision as for GetResult.
func (c *Client) getOne(ctx context.Context, key []byte, maxAge time.Duration) (kv.RangeReply, int64, error) {
	return replyOf[kv.RangeReply](follow(c, func(c *Client) (kv.Result, error) {
		return c.readLightly(ctx, kv.Range{Interval: kv.Key(key)}, &conn.Call{Read: true, MaxAge: maxAge})
	}))
}

// RangeStale is [Client.Range] with the guarantee of [Client.GetStale]. It returns the revision of the state that it has read.
func (c *Client) RangeStale(ctx context.Context, op kv.Range, maxAge time.Duration) (kv.RangeReply, int64, error) {
	result, err := follow(c, func(c *Client) (kv.Result, error) {
		raw, err := c.encode(ctx, op)
		if err != nil {
			return kv.Result{}, err
		}
		return c.result(ctx, &conn.Call{Op: raw, Read: true, Exact: true, Indexed: true, MaxAge: maxAge})
	})
	return replyOf[kv.RangeReply](c.orInParts(ctx, op, result, err))
}

// PagesStale is [Client.Pages] with the guarantee of [Client.GetStale]. All pages are of one revision.
func (c *Client) PagesStale(ctx context.Context, op kv.Range, maxAge time.Duration, yield func(page kv.RangeReply, revision int64) error) error {
	return (&pager{c: c, maxAge: maxAge}).all(ctx, op, yield)
}

// GetStale is [Client.GetStale] on the key's shard.
func (t *Table) GetStale(ctx context.Context, key []byte, maxAge time.Duration) (pair kv.KV, ok bool, err error) {
	pair, ok, err = t.route(key).GetStale(ctx, key, maxAge)
	return pair, ok, t.explain(ctx, err)
}

// RangeStale is [Table.Range] with the guarantee of [Client.GetStale] for each shard. Across routes, a range that is
// sorted by anything but its keys, or descends without op.NoCount, is read from quorums.
func (t *Table) RangeStale(ctx context.Context, op kv.Range, maxAge time.Duration) (page kv.RangeReply, revision int64, err error) {
	if t.layout.inOneRoute(op.Interval) {
		page, revision, err = t.route(op.Key).RangeStale(ctx, op, maxAge)
	} else {
		page, err = t.firstPage(ctx, op, maxAge)
	}
	return page, revision, t.explain(ctx, err)
}

// askStale makes a call that has a MaxAge. It reports false unless the answer is that of a range or a transaction,
// because f+1 replicas may refuse what a newer state allows. A quorum must then be asked.
func (c *Client) askStale(ctx context.Context, k *conn.Call) (_ kv.Result, done bool, _ error) {
	out := c.conn.Do(ctx, k)
	if out.Err != nil {
		return kv.Result{}, true, c.explainRefusal(ctx, nil, out.Err)
	}
	result, err := decodeAnswer(out.Result)
	_, isRange := result.Reply.(kv.RangeReply)
	_, isTxn := result.Reply.(kv.TxnReply)
	if hasPairs := isRange || isTxn; err != nil || !hasPairs {
		return kv.Result{}, false, nil
	}
	if out.Read {
		result.Revision = int64(out.Version)
	}
	c.conn.Fresh.Saw(uint64(result.Revision))
	return result, true, nil
}
