package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// Table is a set of keys that is hashed over several keyspaces, its shards, and so over
// the cluster's groups. Operations within one route (see [TableLayout]) have all the
// guarantees of a keyspace. Transactions and snapshots are atomic across routes too.
// Other ranges are read, deleted and watched shard by shard.
// Each shard has its own revisions; results from several shards report revision 0.
//
// The shards of a table that grows split by themselves. A Table follows them, and remembers
// each split for all Tables of its Client.
//
// A table that holds a DynamoDB table refuses puts and deletes with [ErrDynamoDBTable].
//
// A Table is safe for concurrent use, needs no closing, and ends with its Client.
type Table struct {
	name   string
	layout descriptor
	home   *Client // of the keyspace that holds the descriptor
	tree   *atomic.Pointer[shardTree]
	opened int64 // the home's revision when the descriptor was read, or 0; see checkNotReplaced
	raw    bool  // see Raw
}

// Layout returns how the table spreads its keys.
func (t *Table) Layout() TableLayout { return t.layout.TableLayout }

// ID tells the table from earlier and later ones of the same name.
func (t *Table) ID() string { return t.layout.ID }

// Grows reports whether the table's shards split by themselves, as of when it was opened.
func (t *Table) Grows() bool { return t.layout.grows() }

// Keyspaces returns the keyspaces of the shards known so far, by shard number. When the client
// meets a split, one half takes its shard's number, and the other the next free one.
// [Table.Shards] finds all shards.
func (t *Table) Keyspaces() []string {
	tree := t.tree.Load()
	tree.mu.Lock()
	defer tree.mu.Unlock()
	return slices.Clone(tree.keyspaces)
}

// ShardOf returns the number of the shard that holds a key, among those known so far. Any other
// call may meet a split, so use the number only with the result of a later call of Keyspaces.
func (t *Table) ShardOf(key []byte) int {
	tree := t.tree.Load()
	return tree.leaf(tree.table.Locate(key)).number
}

// TableShard is a shard that holds keys.
type TableShard struct {
	// Place is the number of the shard that the table started with and, if that has split,
	// a slash and the half, 0 or 1, of each split since: "3/01" is a half of "3/0".
	Place    string
	Keyspace string
}

// Shards asks the cluster for the table's present shards. They are in the order of their places.
// After an error the list includes those that did not answer, which may have split.
func (t *Table) Shards(ctx context.Context) ([]TableShard, error) {
	var mu sync.Mutex
	var nodes []*shardNode
	err := cmp.Or(t.readShards(func() { nodes = nil }, func(c *Client) error {
		_, err := c.currentRevision(ctx)
		mu.Lock()
		defer mu.Unlock()
		if !isSplit(err) {
			nodes = append(nodes, c.part.node)
		}
		return err
	})...)
	slices.SortFunc(nodes, func(a, b *shardNode) int { return comparePlaces(a.Place, b.Place) })
	shards := make([]TableShard, len(nodes))
	for i, n := range nodes {
		shards[i] = TableShard{n.String(), n.keyspace}
	}
	return shards, t.explain(ctx, err)
}

func comparePlaces(a, b shard.Place) int {
	return cmp.Or(cmp.Compare(a.Root, b.Root), cmp.Compare(a.Prefix, b.Prefix))
}

// Route returns the client of the shard that holds some keys, for example to grant a
// lease for them. They must have one route. The client follows that route through splits,
// with its leases, locks and watches. Do not use other routes' keys through it.
// It renews and revokes a lease in all shards to which splits have taken its keys.
func (t *Table) Route(keys kv.Interval) (*Client, error) {
	if !t.layout.inOneRoute(keys) {
		return nil, t.layout.crossRoute("the range from %.64q to %.64q spans several routes", keys.Key, keys.End)
	}
	c := t.route(keys.Key)
	// Client.Secret depends on the keyspace's name, which must not change with a split.
	c.conn = c.conn.Router.Bind(conn.Binding{Keyspace: t.tree.Load().roots[c.part.point.Root].keyspace})
	return c, nil
}

// route returns the client of a key's route.
func (t *Table) route(key []byte) *Client {
	c := *t.home
	c.part = tablePart{table: t, point: t.tree.Load().table.Locate(key)}
	return &c
}

// Limits is [Client.Limits] for one shard of the table; see [kv.Limits.ForShard].
func (t *Table) Limits(ctx context.Context) (kv.Limits, error) {
	limits, err := t.home.Limits(ctx)
	if t.route(nil).current().part.wraps() {
		limits = limits.ForShard()
	}
	return limits, err
}

// Get is [Client.Get] on the key's shard.
func (t *Table) Get(ctx context.Context, key []byte) (pair kv.KV, ok bool, err error) {
	pair, ok, err = t.route(key).Get(ctx, key)
	return pair, ok, t.explain(ctx, err)
}

// Put is [Client.Put] on the key's shard.
func (t *Table) Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error) {
	reply, revision, err := t.route(op.Key).Put(ctx, op)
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

// Txn runs a transaction, such as a compare-and-swap. Unless all its keys have one route, it
// follows the rules of [Client.Transact] and reports revision 0, even if they happen to share a shard.
// If they do, reads beyond 2 MiB are cut as in [Client.Txn], and not refused.
func (t *Table) Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error) {
	result, err := t.Execute(ctx, op)
	if reply, ok := result.Reply.(kv.TxnReply); ok { // also with ErrIncomplete
		return reply, result.Revision, err
	}
	return replyOf[kv.TxnReply](result, err)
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
		return send(t.route(op.Key))
	case kv.Txn:
		route, spans := t.layout.routeOf(op)
		if spans != nil {
			return transaction{parts: []Part{t.Part(op)}, spans: spans, send: send}.result(ctx)
		}
		return send(t.route(route))
	case kv.Range:
		if t.layout.inOneRoute(op.Interval) {
			return send(t.route(op.Key))
		}
		reply, err := t.firstPage(ctx, op, 0)
		return kv.Result{Reply: reply}, err
	case kv.DeleteRange:
		if t.layout.inOneRoute(op.Interval) {
			return send(t.route(op.Key))
		}
		if err := t.checkWrite(ctx, op); err != nil { // or each shard would read the schema
			return kv.Result{}, err
		}
		return t.deleteEverywhere(send)
	case kv.Access:
		if op.Do == kv.LoginList {
			return t.listLogins(send)
		}
		if kv.ReadOnly(op) {
			return send(t.route(nil))
		}
		return kv.Result{Reply: kv.AccessReply{}}, t.changeAccess(ctx, op)
	}
	return kv.Result{}, tableError(ErrTableArgument, "use the client that Table.Route returns", "a table cannot route a %T", op)
}

func (t *Table) deleteEverywhere(send func(*Client) (kv.Result, error)) (kv.Result, error) {
	var mu sync.Mutex
	var sum kv.DeleteReply
	err := partialFailure(t.eachShard(func(c *Client) error {
		r, _, err := replyOf[kv.DeleteReply](send(c))
		mu.Lock()
		defer mu.Unlock()
		sum.Deleted, sum.Prev = sum.Deleted+r.Deleted, append(sum.Prev, r.Prev...)
		return err
	}))
	slices.SortFunc(sum.Prev, byKey)
	return kv.Result{Reply: sum}, err
}

// AwaitCompaction is [Client.AwaitCompaction] for every shard.
func (t *Table) AwaitCompaction(ctx context.Context) error {
	return t.explain(ctx, partialFailure(t.eachShard(func(c *Client) error { return c.AwaitCompaction(ctx) })))
}

func compactAllBut(ctx context.Context, c *Client, keep int64) error {
	if keep == 0 {
		_, err := c.compactAll(ctx)
		return err
	}
	revision, err := c.currentRevision(ctx)
	if err != nil || revision <= keep {
		return err
	}
	return except(c.Compact(ctx, revision-keep), kv.CodeCompacted)
}

func (c *Client) currentRevision(ctx context.Context) (int64, error) {
	result, err := c.Execute(c.soon(ctx), kv.Access{Do: kv.AccessStatus}) // needs no permission
	return result.Revision, err
}

// except returns err unless it is one of the codes.
func except(err error, codes ...kv.Code) error {
	if code, ok := errors.AsType[kv.Code](err); ok && slices.Contains(codes, code) {
		return nil
	}
	return err
}

// partialFailure combines the errors of a write to several shards. Its outcome is
// "not done" only if that is true of every shard. It is ErrIncomplete only if all have taken the write.
func partialFailure(errs []error) error {
	failed := slices.IndexFunc(errs, func(err error) bool { return err != nil && !errors.Is(err, ErrIncomplete) })
	if failed < 0 {
		return cmp.Or(errs...)
	}
	first := errs[failed]
	if !slices.Contains(errs, nil) && !slices.ContainsFunc(errs, Unknown) {
		return first
	}
	next := "repeat it to complete it"
	if lacksSpace(first) {
		next = "make room and repeat it, or undo it, which needs no space"
	}
	return &Error{Outcome: OutcomeUnknown, Err: first, Next: next,
		Cause: fmt.Sprintf("the operation may have taken effect on only some shards (%v)", first)}
}
