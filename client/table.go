package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
)

// Table is a set of keys that is hashed over several keyspaces, its shards, and so over
// the cluster's groups. Operations within one route (see [TableLayout]) have all the
// guarantees of a keyspace. Other ranges are read, deleted and watched shard by shard.
// Each shard has its own revisions; results from several shards report revision 0.
//
// A Table is safe for concurrent use, needs no closing, and ends with its Client.
type Table struct {
	name   string
	layout descriptor
	home   *Client // of the keyspace that holds the descriptor
	shards []*Client
}

// Layout returns how the table spreads its keys.
func (t *Table) Layout() TableLayout { return t.layout.TableLayout }

// Keyspaces returns the names of the shards' keyspaces, by shard number.
func (t *Table) Keyspaces() []string { return t.layout.keyspaces(string(t.home.conn.Name)) }

// ShardOf returns the number of the shard that holds a key.
func (t *Table) ShardOf(key []byte) int { return t.layout.shardOf(key) }

// Route returns the client of the shard that holds some keys, for example to grant a
// lease for them. They must have one route. Do not write other routes' keys through it.
func (t *Table) Route(keys kv.Interval) (*Client, error) {
	if !t.layout.inOneRoute(keys) {
		return nil, t.layout.crossRoute("the range from %.64q to %.64q spans several routes", keys.Key, keys.End)
	}
	return t.shard(keys.Key), nil
}

func (t *Table) shard(key []byte) *Client { return t.shards[t.ShardOf(key)] }

// Limits is [Client.Limits].
func (t *Table) Limits(ctx context.Context) (kv.Limits, error) { return t.home.Limits(ctx) }

// Get is [Client.Get] on the key's shard.
func (t *Table) Get(ctx context.Context, key []byte) (pair kv.KV, ok bool, err error) {
	pair, ok, err = t.shard(key).Get(ctx, key)
	return pair, ok, t.explain(ctx, err)
}

// Put is [Client.Put] on the key's shard.
func (t *Table) Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error) {
	reply, revision, err := t.shard(op.Key).Put(ctx, op)
	return reply, revision, t.explain(ctx, err)
}

// Range reads one page of keys. If the reply has More, continue at its Next.
func (t *Table) Range(ctx context.Context, op kv.Range) (kv.RangeReply, int64, error) {
	return replyOf[kv.RangeReply](t.Execute(ctx, op))
}

// Delete removes keys. Across routes it is atomic only within each shard, and if just
// some shards fail, the error is [Unknown].
func (t *Table) Delete(ctx context.Context, op kv.DeleteRange) (kv.DeleteReply, int64, error) {
	return replyOf[kv.DeleteReply](t.Execute(ctx, op))
}

// Txn runs a transaction, such as a compare-and-swap. Unless all its keys have one route,
// it fails with [ErrCrossRoute] before it is sent, even if they happen to share a shard.
func (t *Table) Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error) {
	return replyOf[kv.TxnReply](t.Execute(ctx, op))
}

// Execute runs a kv.Put, kv.Range, kv.DeleteRange, kv.Txn or kv.Access. A change to the
// access rules goes to every shard; if it fails on some, repeating it completes it.
func (t *Table) Execute(ctx context.Context, op kv.Op) (kv.Result, error) {
	result, err := t.dispatch(ctx, op, func(c *Client) (kv.Result, error) { return c.Execute(ctx, op) })
	return result, t.explain(ctx, err)
}

// ExecuteAll is to Execute as [Client.ExecuteAll]. received may be called concurrently.
func (t *Table) ExecuteAll(ctx context.Context, op kv.Op, received func(bytes int) error) (kv.Result, error) {
	result, err := t.dispatch(ctx, op, func(c *Client) (kv.Result, error) { return c.ExecuteAll(ctx, op, received) })
	return result, t.explain(ctx, err)
}

func (t *Table) dispatch(ctx context.Context, op kv.Op, send func(*Client) (kv.Result, error)) (kv.Result, error) {
	switch op := op.(type) {
	case kv.Put:
		return send(t.shard(op.Key))
	case kv.Txn:
		route, err := t.layout.routeOf(op)
		if err != nil {
			return kv.Result{}, err
		}
		return send(t.shard(route))
	case kv.Range:
		if t.layout.inOneRoute(op.Interval) {
			return send(t.shard(op.Key))
		}
		reply, err := t.firstPage(ctx, op)
		return kv.Result{Reply: reply}, err
	case kv.DeleteRange:
		if t.layout.inOneRoute(op.Interval) {
			return send(t.shard(op.Key))
		}
		return t.deleteEverywhere(send)
	case kv.Access:
		if kv.ReadOnly(op) {
			return send(t.shards[0])
		}
		return kv.Result{Reply: kv.AccessReply{}}, t.changeAccess(ctx, op)
	}
	return kv.Result{}, tableError(ErrTableArgument, "use the client that Table.Route returns", "a table cannot route a %T", op)
}

func (t *Table) deleteEverywhere(send func(*Client) (kv.Result, error)) (kv.Result, error) {
	replies := make([]kv.DeleteReply, len(t.shards))
	err := partialFailure(eachShard(t.shards, func(i int, c *Client) (err error) {
		replies[i], _, err = replyOf[kv.DeleteReply](send(c))
		return err
	}))
	var sum kv.DeleteReply
	for _, r := range replies {
		sum.Deleted, sum.Prev = sum.Deleted+r.Deleted, append(sum.Prev, r.Prev...)
	}
	slices.SortFunc(sum.Prev, byKey)
	return kv.Result{Reply: sum}, err
}

// Compact discards the history of each shard, except for its newest keep revisions.
func (t *Table) Compact(ctx context.Context, keep int64) error {
	return t.explain(ctx, partialFailure(eachShard(t.shards, func(_ int, c *Client) error { return compactAllBut(ctx, c, keep) })))
}

func compactAllBut(ctx context.Context, c *Client, keep int64) error {
	revision, err := c.currentRevision(ctx)
	if err != nil || revision <= keep {
		return err
	}
	return except(c.Compact(ctx, revision-keep), kv.CodeCompacted)
}

func (c *Client) currentRevision(ctx context.Context) (int64, error) {
	result, err := c.Execute(c.Soon(ctx), kv.Access{Do: kv.AccessStatus}) // needs no permission
	return result.Revision, err
}

// except returns err unless it is one of the codes.
func except(err error, codes ...kv.Code) error {
	if code, ok := errors.AsType[kv.Code](err); ok && slices.Contains(codes, code) {
		return nil
	}
	return err
}

// eachShard calls do for all shards concurrently, and returns the errors by shard.
func eachShard(shards []*Client, do func(i int, c *Client) error) []error {
	errs := make([]error, len(shards))
	var running sync.WaitGroup
	for i, c := range shards {
		running.Go(func() { errs[i] = do(i, c) })
	}
	running.Wait()
	return errs
}

// partialFailure combines the errors of a write to several shards. Its outcome is
// "not done" only if that is true of every shard.
func partialFailure(errs []error) error {
	first := cmp.Or(errs...)
	if first == nil || !slices.Contains(errs, nil) && !slices.ContainsFunc(errs, Unknown) {
		return first
	}
	next := "repeat it to complete it"
	if lacksSpace(first) {
		next = "make room and repeat it, or undo it, which needs no space"
	}
	return &Error{Outcome: pbft.OutcomeUnknown, Err: first, Next: next,
		Cause: fmt.Sprintf("the operation may have taken effect on only some shards (%v)", first)}
}
