package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/kv"
)

// ErrIncomplete is within the Error of a write that took effect, but whose long answer could
// not be read to the end.
var ErrIncomplete = outcome.ErrIncomplete

// ExecuteAll is Execute without a limit on the size of previous pairs, of the ranges in a
// transaction, or of a lease's keys. What does not fit one reply is read afterwards, in pages
// at the operation's revision. For a Range by itself, use [Client.Pages].
//
// received, if not nil, is told the size of each such page, and ends the call by returning an
// error. ctx is for the whole: no step takes longer than the client's timeout.
func (c *Client) ExecuteAll(ctx context.Context, op kv.Op, received func(bytes int) error) (kv.Result, error) {
	x := completion{c: c, received: received}
	result, err := c.Execute(c.soon(ctx), op)
	if x.stripped = errors.Is(err, kv.CodeAnswerTooLarge); x.stripped { // nothing was done
		if lease, ok := op.(kv.TimeToLive); ok {
			return x.timeToLive(ctx, lease.ID)
		}
		result, err = c.Execute(c.soon(ctx), withoutPrev(op))
	}
	txn, isTxn := op.(kv.Txn)
	del, _ := op.(kv.DeleteRange)
	if x.shortened = (isTxn || del.PrevKV) && errors.Is(err, kv.CodeTooManyRows); x.shortened { // nothing was done either
		x.stripped = true
		result, err = c.Execute(c.soon(ctx), withShortRanges(withoutPrev(op)))
	}
	reply, _ := result.Reply.(kv.TxnReply)
	if cut := err == nil && isTxn && reply.Cut(txn); err != nil || !x.stripped && !cut {
		return result, err
	}
	changed := kv.Changed(result.Reply)
	if x.before = result.Revision; changed {
		x.before--
	}
	if result.Reply, err = x.complete(ctx, op, result.Reply); err != nil && changed {
		err = &Error{Outcome: OutcomeUnknown, Err: ErrIncomplete, Next: "do not repeat the operation",
			Cause: fmt.Sprintf("the operation took effect at revision %d, but its answer could not be read to the end (%v)", result.Revision, err)}
	}
	return result, err
}

// rewrite returns a copy of an operation, or of a transaction, with each put, delete and range replaced.
func rewrite(op kv.Op, replace func(kv.Op) kv.Op) kv.Op {
	txn, ok := op.(kv.Txn)
	if !ok {
		return replace(op)
	}
	txn.Then, txn.Else = slices.Clone(txn.Then), slices.Clone(txn.Else)
	for _, branch := range [][]kv.Op{txn.Then, txn.Else} {
		for i := range branch {
			branch[i] = rewrite(branch[i], replace)
		}
	}
	return txn
}

func withoutPrev(op kv.Op) kv.Op {
	return rewrite(op, func(op kv.Op) kv.Op {
		switch op := op.(type) {
		case kv.Put:
			op.PrevKV = false
			return op
		case kv.DeleteRange:
			op.PrevKV = false
			return op
		}
		return op
	})
}

// completion reads what is missing from the answer of one operation.
type completion struct {
	c         *Client
	received  func(bytes int) error // may be nil
	stripped  bool                  // the operation ran without PrevKV
	shortened bool                  // and withShortRanges
	before    int64                 // the revision on which it ran
	writes    []kv.Op               // its puts and deletes so far, in order
}

func (x *completion) complete(ctx context.Context, op kv.Op, reply kv.Reply) (_ kv.Reply, err error) {
	var found kv.RangeReply
	switch op := op.(type) {
	case kv.Txn:
		txn, branch := reply.(kv.TxnReply), op.Else
		if txn.Succeeded {
			branch = op.Then
		}
		for i := 0; i < len(branch) && err == nil; i++ {
			txn.Replies[i], err = x.complete(ctx, branch[i], txn.Replies[i])
		}
	case kv.Range:
		if isCut(op, reply.(kv.RangeReply)) && !op.Part || x.shortened && isLong(op) {
			return x.read(ctx, op)
		}
	case kv.Put:
		if x.stripped && op.PrevKV {
			if found, err = x.read(ctx, kv.Range{Interval: kv.Interval{Key: op.Key}}); len(found.KVs) > 0 {
				reply = kv.PutReply{Prev: &found.KVs[0]}
			}
		}
		x.writes = append(x.writes, op)
	case kv.DeleteRange:
		if deleted := reply.(kv.DeleteReply).Deleted; x.stripped && op.PrevKV && deleted > 0 {
			found, err = x.read(ctx, kv.Range{Interval: op.Interval})
			reply = kv.DeleteReply{Deleted: deleted, Prev: found.KVs}
		}
		x.writes = append(x.writes, op)
	}
	return reply, err
}

// read answers a range as it was after x.writes. No revision has that state if more writes
// followed, so it applies them to the revision before.
func (x *completion) read(ctx context.Context, op kv.Range) (kv.RangeReply, error) {
	if op.Revision > 0 {
		return x.gather(ctx, op)
	}
	op.Revision = x.before
	writes := slices.DeleteFunc(slices.Clone(x.writes), func(w kv.Op) bool {
		if del, ok := w.(kv.DeleteRange); ok {
			return !del.Contains(op.Key) && !op.Contains(del.Key)
		}
		return !op.Contains(w.(kv.Put).Key)
	})
	if len(writes) == 0 {
		return x.gather(ctx, op)
	}
	keysOnly := op.CountOnly || op.KeysOnly && op.SortBy != kv.TargetValue
	all, err := x.gather(ctx, kv.Range{Interval: op.Interval, Revision: x.before, KeysOnly: keysOnly})
	for _, w := range writes {
		all.KVs = applyWrite(all.KVs, w, x.before+1)
	}
	reply := op.Arrange(slices.DeleteFunc(all.KVs, func(p kv.KV) bool { return op.Excludes(p.Create, p.Mod) }))
	if reply.Count = int64(len(all.KVs)); op.CountOnly {
		reply.KVs, reply.More = nil, false
	}
	return reply, err
}

// applyWrite applies a put or delete to pairs in key order.
func applyWrite(pairs []kv.KV, write kv.Op, revision int64) []kv.KV {
	if del, ok := write.(kv.DeleteRange); ok {
		return slices.DeleteFunc(pairs, func(p kv.KV) bool { return del.Contains(p.Key) })
	}
	put := write.(kv.Put)
	at, exists := slices.BinarySearchFunc(pairs, put.Key, func(p kv.KV, key []byte) int { return bytes.Compare(p.Key, key) })
	if !exists {
		pairs = slices.Insert(pairs, at, kv.KV{Key: put.Key, Create: revision})
	}
	p := &pairs[at]
	p.Mod, p.Version = revision, p.Version+1
	if !put.IgnoreValue {
		p.Value = put.Value
	}
	if !put.IgnoreLease {
		p.Lease = put.Lease
	}
	return pairs
}

func (x *completion) gather(ctx context.Context, op kv.Range) (whole kv.RangeReply, err error) {
	add := func(page kv.RangeReply) error {
		whole.KVs, whole.Count, whole.More = append(whole.KVs, page.KVs...), whole.Count+page.Count, page.More
		return x.count(page.KVs)
	}
	if part := x.c.part; part.node != nil { // what a delete across routes has removed from one shard
		err = part.table.mergeScans(ctx, op, []*shardScan{{pager: pager{c: x.c}, revision: op.Revision, rest: &op.Interval}}, add)
	} else {
		err = (&pager{c: x.c}).pages(ctx, op, x.before, func(page kv.RangeReply, _ int64) error { return add(page) })
	}
	return whole, err
}

func (x *completion) count(pairs []kv.KV) error {
	if x.received == nil {
		return nil
	}
	return x.received(pairsSize(pairs))
}

func pairsSize(pairs []kv.KV) (size int) {
	for i := range pairs {
		size += pairSize(&pairs[i])
	}
	return size
}

// pairSize is the memory that a pair takes.
func pairSize(p *kv.KV) int {
	if p == nil {
		return 0
	}
	return 128 + len(p.Key) + len(p.Value)
}

// timeToLive reads the keys first, so that a lease that ends meanwhile is reported as ended.
func (x *completion) timeToLive(ctx context.Context, id int64) (kv.Result, error) {
	var keys [][]byte
	if err := x.c.eachLeaseCopy(ctx, id, func(c *Client) error {
		some, err := x.leaseKeys(ctx, c, id)
		keys = append(keys, some...)
		return err
	}); err != nil {
		return kv.Result{}, err
	}
	slices.SortFunc(keys, bytes.Compare)
	result, err := x.c.Execute(x.c.soon(ctx), kv.TimeToLive{ID: id})
	if lease, ok := result.Reply.(kv.LeaseReply); ok {
		lease.Keys = keys
		result.Reply = lease
	}
	return result, err
}

// leaseKeys reads all keys that a lease has in one keyspace.
func (x *completion) leaseKeys(ctx context.Context, c *Client, id int64) (keys [][]byte, _ error) {
	for op, more := (kv.LeaseKeys{ID: id}), true; more; {
		page, _, err := replyOf[kv.RangeReply](c.readPage(ctx, op, true))
		if err == nil {
			err = x.count(page.KVs)
		}
		if err != nil {
			return nil, err
		}
		for _, p := range page.KVs {
			keys = append(keys, p.Key)
		}
		op.From, more = page.Rest, len(page.Rest) > 0
	}
	return keys, nil
}
