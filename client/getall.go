package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// A read costs the client and the replicas far more than a further key in it does. So GetAll sends the keys of each
// shard as one transaction that only reads. One key must not make the others fail:
//
//  1. If the shard has split, its keys are divided among its children.
//  2. If the reply has no room for some values, their keys are read again, as many at a time as it had room for.
//  3. If the transaction is refused, or meets a lock that lasts, each key is read by itself. The cause may be a single
//     key that is forbidden, invalid or locked, or values that together exceed the allowance of an ordered operation.
//
// For example, a shard has 100 of the keys, and the user may not read one of them. The transaction is refused, 99 of
// the single reads succeed, and the last one fails as Get would.

const (
	// keysPerRead fits the default limits of a transaction in every keyspace, even with the longest keys.
	keysPerRead = kv.MaxTxnOps
	// readsAtOnce is the default of GetOptions.AtOnce.
	readsAtOnce = 128
)

// GetOptions are the settings of [Client.GetAll] and [Table.GetAll]. The zero value makes linearizable reads.
type GetOptions struct {
	// MaxAge, if positive, gives each key the guarantee of [Client.GetStale].
	MaxAge time.Duration
	// AtOnce bounds the reads that are under way at the same time. It is 128 if 0.
	AtOnce int
	// Admit, unless nil, surrounds each read, so that a server can bound its memory. It gets the keys of the read,
	// and must either call read once or return an error. read returns the pairs that were found: at most
	// kv.MaxPayload bytes, or one pair of any size. If Admit returns an error, those pairs are dropped, and all the
	// keys fail with it. It may be called concurrently.
	Admit func(keys [][]byte, read func() []kv.KV) error
}

// GetResult is what GetAll has found out about one key.
type GetResult struct {
	// KV is the zero value if the key does not exist. Its bytes share their memory with the other pairs of its read.
	KV kv.KV
	// Revision suits [kv.UnchangedSince]. The result was true at this revision of the key's keyspace, or later.
	Revision int64
	// Err says why the key was not read.
	Err error
}

// GetAll is [Client.Get] for many keys, and returns a result for each, in their order. It costs far less than separate
// calls, because it makes one read for each 128 keys. It makes more if their values exceed 2 MiB, or one is locked or forbidden.
//
// Each key succeeds or fails by itself, and the results are no snapshot. For that, use [Client.Txn].
func (c *Client) GetAll(ctx context.Context, keys [][]byte, o GetOptions) []GetResult {
	return (&bulkGet{GetOptions: o, home: c, keys: keys}).run(ctx)
}

// GetAll is [Client.GetAll] for keys with any routes. It reads from their shards concurrently, and a shard that
// does not answer fails only its own keys.
func (t *Table) GetAll(ctx context.Context, keys [][]byte, o GetOptions) []GetResult {
	return (&bulkGet{GetOptions: o, home: t.home, table: t, keys: keys}).run(ctx)
}

// bulkGet is one call of GetAll.
type bulkGet struct {
	GetOptions
	home    *Client // of a keyspace or a route, or the home of table
	table   *Table  // nil unless the keys may have any routes
	keys    [][]byte
	results []GetResult // by key; only the read that has a key writes its result

	helpers sync.WaitGroup // the workers beside the caller

	mu      sync.Mutex
	queue   []keyRead // that wait for a worker, oldest first; at most one for each key
	workers int       // at most AtOnce
}

// keyRead is one operation of a bulkGet.
type keyRead struct {
	node      *shardNode // nil without a table
	indexes   []int      // of its keys; 1 to keysPerRead
	siblings  int        // about how many reads run with it; see ControlPlane.FanOut
	restarted bool       // its keys have already met a missing shard; see follow
}

func (b *bulkGet) run(ctx context.Context) []GetResult {
	b.results, b.workers = make([]GetResult, len(b.keys)), 1
	b.AtOnce = cmp.Or(b.AtOnce, readsAtOnce)
	all := make([]int, len(b.keys))
	for i := range all {
		all[i] = i
	}
	b.work(ctx, b.divide(keyRead{indexes: all}, keysPerRead))
	b.helpers.Wait()
	return b.results
}

// work makes reads until none is left in the queue.
func (b *bulkGet) work(ctx context.Context, reads []keyRead) {
	for r, ok := b.next(ctx, reads); ok; r, ok = b.next(ctx, reads) {
		reads = b.read(ctx, r)
	}
}

// next queues some reads, and returns one for its worker, or else ends that worker. It starts workers for the others.
func (b *bulkGet) next(ctx context.Context, reads []keyRead) (_ keyRead, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = append(b.queue, reads...)
	if len(b.queue) == 0 {
		b.workers--
		return keyRead{}, false
	}
	starting := min(len(b.queue)-1, max(b.AtOnce-b.workers, 0))
	for _, r := range b.queue[:starting] {
		b.helpers.Go(func() { b.work(ctx, b.read(ctx, r)) })
	}
	own := b.queue[starting]
	b.queue, b.workers = b.queue[starting+1:], b.workers+starting
	return own, true
}

// divide returns reads of up to size keys, for the shards that are now known to hold the keys of r.
func (b *bulkGet) divide(r keyRead, size int) (reads []keyRead) {
	var tree *shardTree
	if b.table != nil {
		tree = b.table.tree.Load()
	}
	filling := map[*shardNode]int{} // the last of reads that is for each shard
	for _, i := range r.indexes {
		var n *shardNode
		if tree != nil {
			n = tree.leaf(tree.table.Locate(b.keys[i]))
		}
		at, ok := filling[n]
		if !ok || len(reads[at].indexes) == size {
			at, filling[n] = len(reads), len(reads)
			reads = append(reads, keyRead{node: n, restarted: r.restarted})
		}
		reads[at].indexes = append(reads[at].indexes, i)
	}
	for at := range reads {
		reads[at].siblings = max(r.siblings, len(reads))
	}
	return reads
}

// read gives the keys of r their results, except for those that are in the reads which it returns.
func (b *bulkGet) read(ctx context.Context, r keyRead) (again []keyRead) {
	c := b.home.fanOut(r.siblings)
	if r.node != nil {
		c = c.shardClient(b.table, r.node, withHeader)
	}
	keys := make([][]byte, len(r.indexes))
	for at, i := range r.indexes {
		keys[at] = b.keys[i]
	}
	var replies []kv.RangeReply
	var revision int64
	var err error
	refusal := b.admit(keys, func() []kv.RangeReply {
		replies, revision, err = c.getTogether(ctx, keys, b.MaxAge)
		return replies
	})
	switch {
	case refusal != nil:
		err = refusal
	case err == nil:
		return b.take(r, replies, revision)
	case r.node != nil && isSplit(err) && r.node.children.Load() != nil:
		return b.divide(r, len(keys))
	case r.node != nil && errors.Is(err, errShardGone) && !r.restarted:
		r.restarted = true
		return b.divide(r, len(keys))
	case len(keys) > 1 && errors.Is(err, kv.CodeTooManyOps): // the operators have lowered the limit
		return b.divide(r, (len(keys)+1)/2)
	case len(keys) > 1 && mayConcernOneKey(err):
		return b.divide(r, 1)
	case r.node != nil:
		err = b.table.explain(ctx, err)
	}
	for _, i := range r.indexes {
		b.results[i].Err = err
	}
	return nil
}

func (b *bulkGet) admit(keys [][]byte, read func() []kv.RangeReply) error {
	if b.Admit == nil {
		read()
		return nil
	}
	return b.Admit(keys, func() []kv.KV {
		replies := read()
		pairs := make([]kv.KV, 0, len(replies))
		for _, reply := range replies {
			pairs = append(pairs, reply.KVs...)
		}
		return pairs
	})
}

// take stores the results of r, and returns the reads for the keys whose values did not fit into the reply.
func (b *bulkGet) take(r keyRead, replies []kv.RangeReply, revision int64) (again []keyRead) {
	cut, found := r, 0
	cut.indexes = nil
	for at, reply := range replies {
		switch i := r.indexes[at]; {
		case len(reply.KVs) > 0:
			b.results[i] = GetResult{KV: reply.KVs[0], Revision: revision}
			found++
		case reply.More:
			cut.indexes = append(cut.indexes, i)
		default:
			b.results[i].Revision = revision
		}
	}
	return b.divide(cut, max(found, 1))
}

// mayConcernOneKey reports whether some keys of a read that has failed might succeed by themselves.
func mayConcernOneKey(err error) bool {
	if errors.Is(err, conn.ErrBlocked) {
		return true
	}
	code, refused := errors.AsType[kv.Code](err)
	ofAllKeys := []kv.Code{kv.CodeNoUser, kv.CodeNotLoggedIn, kv.CodeSplit, kv.CodeNoShard}
	return refused && !slices.Contains(ofAllKeys, code)
}

// getTogether reads keys of one keyspace in one operation, and returns a reply for each. That of a single key is never
// cut. Like Get, it does not need the replicas to be at the same revision. Unlike Get, a read of several keys is
// indexed, because a write to any of them could otherwise have all of them ordered.
func (c *Client) getTogether(ctx context.Context, keys [][]byte, maxAge time.Duration) ([]kv.RangeReply, int64, error) {
	if len(keys) == 1 {
		reply, revision, err := c.getOne(ctx, keys[0], maxAge)
		return []kv.RangeReply{reply}, revision, err
	}
	op := kv.Txn{Then: make([]kv.Op, len(keys))}
	for i, key := range keys {
		op.Then[i] = kv.Range{Interval: kv.Key(key)}
	}
	txn, revision, err := replyOf[kv.TxnReply](follow(c, func(c *Client) (kv.Result, error) {
		return c.readLightly(ctx, op, &conn.Call{Read: true, Indexed: true, Yields: true, MaxAge: maxAge})
	}))
	if err != nil {
		return nil, 0, err
	}
	replies := make([]kv.RangeReply, len(keys))
	for i := range replies {
		replies[i] = txn.Replies[i].(kv.RangeReply)
	}
	return replies, revision, nil
}
