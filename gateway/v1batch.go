package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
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
// The reads are one call of GetAll. Each of its operations may return megabytes, and so waits
// for room in the readQuota.

const (
	maxBatchOps    = 1000
	maxBatchBody   = 2 * kv.OpCeiling
	maxBatchAnswer = 16 << 20 // bytes of keys and values
	batchTimeout   = 30 * time.Second

	batchReadsAtOnce = 32      // operations of GetAll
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
	x.fanOut(len(writes) + min(len(reads), 1))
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
	keys := make([][]byte, len(items))
	for i, item := range items {
		keys[i] = item.key
	}
	o := client.GetOptions{AtOnce: batchReadsAtOnce}
	o.Admit = func(_ [][]byte, read func() []kv.KV) error { return r.admit(ctx, read) }
	for i, found := range r.x.store.GetAll(r.x.c.ControlPlane().Soon(ctx), keys, o) {
		var reply kv.RangeReply
		if found.KV.Key != nil {
			reply.KVs = []kv.KV{found.KV}
		}
		items[i].reply, items[i].err = reply, found.Err
	}
}

// admit makes one read, unless the batch is full or late.
func (r *batchReader) admit(ctx context.Context, read func() []kv.KV) error {
	if err := r.accept(nil); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errBatchLate
	}
	return r.x.g.process.reads.runPart(ctx, func() error { return r.accept(read()) })
}

// accept reserves pairs until the batch is answered. After one refusal it refuses all, so that no more are read.
func (r *batchReader) accept(pairs []kv.KV) error {
	size := pairsBytes(pairs, 0)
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
