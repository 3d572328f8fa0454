package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// A batch is independent operations on single keys, so unlike a transaction it can span any number of shards.
//
// Each write is an ordinary call. The client packs concurrent ones into requests, and follows splits.
// Reads cannot all be sent like that, because each may return megabytes. Those of one shard go in
// transactions, whose replies are bounded. What a transaction refuses or cuts is then read key by
// key, so that one forbidden or large key does not fail its neighbours.

const (
	maxBatchOps    = 1000
	maxBatchBody   = 2 * kv.OpCeiling
	maxBatchAnswer = 16 << 20 // bytes of keys and values
	batchTimeout   = 30 * time.Second

	batchReadsAtOnce = 32      // transactions
	batchWriteBytes  = 8 << 10 // of memory for a write in progress, mostly its goroutine
)

var (
	errBatchFull = &refusal{http.StatusRequestEntityTooLarge, "the answer is full, at 16 MiB of keys and values; read this key in another request"}
	errBatchLate = &refusal{http.StatusGatewayTimeout, "the batch has reached its limit of 30 s; read this key in another request"}
)

// batchItem is an operation of a batch, and then its outcome.
type batchItem struct {
	key []byte
	op  kv.Op // a Put, or a Range or DeleteRange of key

	reply    kv.Reply // of a read or a delete
	revision int64    // of a write
	err      error
}

func (item *batchItem) reads() bool {
	_, ok := item.op.(kv.Range)
	return ok
}

// decodeBatch reads the body of /v1/batch.
func decodeBatch(body io.Reader) ([]*batchItem, error) {
	var in struct{ Ops v1Ops }
	err := input.DecodeJSON(body, &in, batchLists)
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, &refusal{http.StatusRequestEntityTooLarge, fmt.Sprintf("the batch is larger than %d bytes; split it", maxBatchBody)}
	case errors.Is(err, kv.CodeTooManyOps):
		return nil, bad("the batch has more than %d operations; split it", maxBatchOps)
	case err != nil:
		return nil, unreadable("batch", err)
	}
	items := make([]*batchItem, len(in.Ops))
	for i, o := range in.Ops {
		if o.Mod != nil || o.Keyspace != nil || o.Table != nil {
			return nil, bad("an operation of a batch has no mod, keyspace or table; put table in the URL, or use /v1/txn")
		}
		o.Key64 = o.key() // so that the item and its operation share one copy
		items[i] = &batchItem{key: o.Key64}
		if items[i].op, err = o.op(); err != nil {
			return nil, err
		}
	}
	return items, checkIndependent(items)
}

// checkIndependent refuses operations whose results would depend on their order.
func checkIndependent(items []*batchItem) error {
	sorted := slices.SortedFunc(slices.Values(items), func(a, b *batchItem) int { return bytes.Compare(a.key, b.key) })
	for i := 1; i < len(sorted); i++ {
		if a, b := sorted[i-1], sorted[i]; bytes.Equal(a.key, b.key) && (!a.reads() || !b.reads()) {
			return bad("the batch changes %.80q and names it again, but its operations have no order; name that key once", a.key)
		}
	}
	return nil
}

func (x *v1) batch() error {
	if err := x.unconditional(); err != nil {
		return err
	}
	ttl, err := x.ttl()
	if err != nil {
		return err
	}
	items, err := decodeBatch(http.MaxBytesReader(x.w, x.r.Body, maxBatchBody))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(x.r.Context(), batchTimeout)
	defer cancel()
	if err := x.runBatch(ctx, items, ttl); err != nil {
		return err
	}
	again := slices.DeleteFunc(slices.Clone(items), func(item *batchItem) bool { return !x.blamesCache(item.err) })
	if len(again) > 0 {
		if err = x.reopenStore(); err == nil {
			err = x.runBatch(ctx, again, ttl)
		}
		if err != nil && len(again) == len(items) { // otherwise the answer must say what was done
			return err
		}
	}
	_ = x.tellBatch(items) // fails only if the caller has gone
	return nil
}

// runBatch sets the outcome of each item. If it fails, it has sent none.
func (x *v1) runBatch(ctx context.Context, items []*batchItem, ttl int64) error {
	var reads, writes []*batchItem
	for _, item := range items {
		if item.reads() {
			reads = append(reads, item)
		} else {
			writes = append(writes, item)
		}
	}
	x.fanOut(len(items))
	held := memory.NewHold(ctx)
	if err := held.Set(len(writes) * batchWriteBytes); err != nil {
		return err
	}
	for _, item := range items {
		item.err = nil
	}
	var writing sync.WaitGroup
	for _, item := range writes {
		writing.Go(func() { x.writeItem(x.c.ControlPlane().Soon(ctx), item, ttl) })
	}
	(&batchReader{x: x, held: memory.NewHold(ctx)}).readAll(ctx, reads)
	writing.Wait()
	held.Release()
	return nil
}

// fanOut tells the client that the rest of the request makes so many calls at the same time.
func (x *v1) fanOut(calls int) {
	x.c = x.c.ControlPlane().FanOut(calls)
	if t, ok := x.store.(*client.Table); ok {
		x.store = t.ControlPlane().FanOut(calls)
	} else {
		x.store = x.c
	}
}

func (x *v1) writeItem(ctx context.Context, item *batchItem, ttl int64) {
	if put, ok := item.op.(kv.Put); ok {
		item.revision, item.err = x.write(ctx, put, anyRevision, ttl)
	} else {
		item.reply, item.revision, item.err = x.change(ctx, item.key, item.op, anyRevision)
	}
}

// tellBatch gives a write the answer that it would get from /v1/keys, and a read that of /v1/txn.
func (x *v1) tellBatch(items []*batchItem) error {
	x.w.Header().Set("Content-Type", "application/json")
	out, succeeded := v1Writer{to: x.w}, true
	out.printf(`{"results":[`)
	for i, item := range items {
		out.separate(i)
		switch deleted, isDelete := item.reply.(kv.DeleteReply); {
		case item.err != nil:
			succeeded = false
			out.failure(x.describe(item.err))
		case item.reads():
			out.result(item.reply)
		case isDelete:
			out.printf(`{"deleted":%d,"revision":%d}`, deleted.Deleted, item.revision)
		default:
			out.printf(`{"revision":%d}`, item.revision)
		}
	}
	out.printf(`],"succeeded":%t}`+"\n", succeeded)
	return out.flush()
}

// batchReader runs the reads of one batch, and bounds what they return.
type batchReader struct {
	x *v1

	mu    sync.Mutex
	held  memory.Hold // the replies so far
	bytes int         // of their keys and values; at most maxBatchAnswer
	full  error       // why no more are accepted
}

func (r *batchReader) readAll(ctx context.Context, items []*batchItem) {
	shardOf := func([]byte) int { return 0 }
	if t, ok := r.x.store.(*client.Table); ok {
		shardOf = t.ShardOf
	}
	byShard := map[int][]*batchItem{}
	for _, item := range items {
		shard := shardOf(item.key)
		byShard[shard] = append(byShard[shard], item)
	}
	var reading sync.WaitGroup
	turns := make(chan struct{}, batchReadsAtOnce)
	for _, shard := range slices.Sorted(maps.Keys(byShard)) {
		for group := range slices.Chunk(byShard[shard], kv.MaxTxnOps) {
			turns <- struct{}{}
			reading.Go(func() {
				defer func() { <-turns }()
				for _, item := range r.readGroup(ctx, group) {
					r.readGroup(ctx, []*batchItem{item})
				}
			})
		}
	}
	reading.Wait()
}

// readGroup gives some keys of one shard their outcomes, except for those that it returns, which
// must be read by themselves. If the shard has split, the transaction follows the keys or is refused.
func (r *batchReader) readGroup(ctx context.Context, group []*batchItem) (again []*batchItem) {
	var replies []kv.Reply
	err := r.accept(nil)
	if err == nil && ctx.Err() != nil {
		err = errBatchLate
	} else if err == nil {
		err = r.x.g.process.reads.runPart(ctx, func() (err error) {
			if replies, err = r.fetch(r.x.c.ControlPlane().Soon(ctx), group); err != nil {
				return err
			}
			return r.accept(replies)
		})
	}
	if len(group) > 1 && (refused(err) || errors.Is(err, client.ErrCrossRoute) || errors.Is(err, client.ErrConflict)) {
		return group
	}
	for i, item := range group {
		if item.err = err; err != nil {
			continue
		}
		item.reply = replies[i]
		if reply, _ := item.reply.(kv.RangeReply); reply.More {
			again = append(again, item)
		}
	}
	return again
}

func (r *batchReader) fetch(ctx context.Context, group []*batchItem) ([]kv.Reply, error) {
	if len(group) == 1 {
		result, err := r.x.store.Execute(ctx, group[0].op)
		return []kv.Reply{result.Reply}, err
	}
	var txn kv.Txn
	for _, item := range group {
		txn.Then = append(txn.Then, item.op)
	}
	reply, _, err := r.x.store.Txn(ctx, txn)
	return reply.Replies, err
}

// accept reserves replies until the batch is answered. After one refusal it refuses all, so that no more are read.
func (r *batchReader) accept(replies []kv.Reply) error {
	size := 0
	for _, reply := range replies {
		if reply, ok := reply.(kv.RangeReply); ok {
			size += pairsBytes(reply.KVs, 0)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.full != nil {
		return r.full
	}
	if r.bytes+size > maxBatchAnswer {
		r.full = errBatchFull
	} else if r.full = r.held.Set(r.bytes + size); r.full == nil {
		r.bytes += size
	}
	return r.full
}
