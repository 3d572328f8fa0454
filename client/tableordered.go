package client

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// CreateOrdered is CreateTable for the rows of a DynamoDB table, with the route separator "/".
// The table is ordered (see package shard). shards may be 0. The result is raw.
func (p ControlPlane) CreateOrdered(ctx context.Context, name string, shards int) (*Table, error) {
	c := p.Client
	t, err := c.createTable(ctx, name, TableOptions{TableLayout: TableLayout{Shards: shards, RouteSeparator: "/"}}, orderedFormat)
	if err != nil {
		return nil, err
	}
	return t.Raw(), nil
}

// IsOrdered reports whether a table places routes by the numbers that they carry.
func (x TableControl) IsOrdered() bool { return x.table.layout.ordered() }

// FirstNumber returns the first number in the shard of an ordered table that holds a key, as far as the splits are known.
func (x TableControl) FirstNumber(key []byte) uint64 {
	t := x.table
	tree := t.tree.Load()
	first, _ := tree.table.Bounds(tree.leaf(tree.table.Locate(key)).Place)
	return first
}

// orderedSpan reports whether an orderedRead can answer a range.
func (t *Table) orderedSpan(op kv.Range) (shard.Span, bool) {
	if op.SortBy != kv.TargetKey || op.Descending || !omitsCount(op) {
		return shard.Span{}, false
	}
	return t.tree.Load().table.SpanOf(op.Key, op.End)
}

// orderedPage is mergedPage for a range within one tag of an ordered table. If the page is full where a shard
// ends, it does not look for the next key: Next is then the start of the next shard, and no key need follow.
func (t *Table) orderedPage(ctx context.Context, op kv.Range, span shard.Span, maxAge time.Duration) (kv.RangeReply, error) {
	if err := t.checkScan(op); err != nil {
		return kv.RangeReply{}, err
	}
	op.Part = false
	op.Limit = cmp.Or(max(op.Limit, 0), tablePageKeys)
	for restarted := false; ; restarted = true {
		r := orderedRead{table: t, tree: t.tree.Load(), op: op, span: span, maxAge: maxAge, answers: map[*shardNode]shardAnswer{}}
		err := r.run(ctx)
		if !isGone(err) || restarted { // a restore may have undone splits
			return r.page, err
		}
	}
}

// orderedRead fills one page from shards whose keys follow each other. Each shard is read at its own present.
//
// Most pages lie within one shard, so it asks one at first. Where shards have few keys or none, that would take a round trip
// for each. So while the shards that it has passed suggest that as many again will not fill the page, it also asks that many
// of the following ones, up to shardsAtOnce. It thus crosses 100 empty shards in rounds of 1, 2, 4, 8, 16, 32 and 64.
// Those that it asks ahead send only a little more than the passed ones had, in case they are full.
type orderedRead struct {
	table  *Table
	tree   *shardTree
	op     kv.Range   // what is left to read
	span   shard.Span // likewise
	maxAge time.Duration

	answers map[*shardNode]shardAnswer // of the shards that were asked ahead
	passed  int64                      // shards that were read to their end
	page    kv.RangeReply
	size    int // of the page's keys and values
}

// shardAnswer is a shard's first keys in what was left to read when it was asked.
type shardAnswer struct {
	kv.RangeReply
	limit int64
	err   error
}

func (r *orderedRead) run(ctx context.Context) error {
	for {
		n := r.shardAt(r.span.First)
		if _, asked := r.answers[n]; !asked {
			r.askFrom(ctx, n)
		}
		answer := r.answers[n]
		delete(r.answers, n)
		if isSplit(answer.err) {
			continue
		}
		if answer.err != nil {
			return answer.err
		}
		if done := r.take(n, answer); done {
			return nil
		}
	}
}

func (r *orderedRead) shardAt(number uint64) *shardNode {
	return r.tree.leaf(r.tree.table.PointAt(number))
}

// numberAfter returns the first number of the next shard, and reports false if the span ends in this one.
func (r *orderedRead) numberAfter(n *shardNode) (uint64, bool) {
	_, last := r.tree.table.Bounds(n.Place)
	return last + 1, last < r.span.Last
}

// ahead returns how many shards to ask in advance, and for how many keys each.
func (r *orderedRead) ahead() (shards, limit int64) {
	if r.passed == 0 {
		return 0, 0
	}
	found := int64(len(r.page.KVs))
	shards = min(r.passed, shardsAtOnce-1)
	if found > 0 {
		room := int64(max(kv.MaxPayload-r.size, 0))
		wanted := min(r.op.Limit, room*found/int64(r.size))
		shards = min(shards, wanted*r.passed/found)
	}
	return shards, min(2*found/r.passed+1, r.op.Limit)
}

// askFrom gets the answer of a shard, and of those ahead of it that have none.
func (r *orderedRead) askFrom(ctx context.Context, first *shardNode) {
	ahead, limit := r.ahead()
	nodes := make([]*shardNode, 0, ahead)
	for n := first; ahead > 0; ahead-- {
		number, more := r.numberAfter(n)
		if !more {
			break
		}
		n = r.shardAt(number)
		if _, asked := r.answers[n]; !asked {
			nodes = append(nodes, n)
		}
	}
	answers := make([]shardAnswer, len(nodes))
	var running sync.WaitGroup
	for i, n := range nodes {
		running.Go(func() { answers[i] = r.ask(ctx, r.table.oneOfMany(n, withHeader), limit) })
	}
	c := r.table.oneOfMany(first, withHeader)
	c.caller.fanOut = len(nodes) > 0 || r.table.home.caller.fanOut
	r.answers[first] = r.ask(ctx, c, r.op.Limit)
	running.Wait()
	for i, n := range nodes {
		r.answers[n] = answers[i]
	}
}

func (r *orderedRead) ask(ctx context.Context, c *Client, limit int64) shardAnswer {
	op := r.op
	op.Limit = limit
	reply, _, err := c.shardPage(ctx, op, nil, r.maxAge)
	return shardAnswer{reply, limit, err}
}

// take adds a shard's answer to the page, and reports whether that is complete.
func (r *orderedRead) take(n *shardNode, answer shardAnswer) (done bool) {
	for _, pair := range answer.KVs {
		size := len(pair.Key) + len(pair.Value)
		if r.op.Limit == 0 || r.size > 0 && r.size+size > kv.MaxPayload {
			r.page.More, r.page.Next = true, bytes.Clone(pair.Key)
			return true
		}
		r.page.KVs = append(r.page.KVs, pair)
		r.size += size
		r.op.Limit--
	}
	next := answer.Next
	if !answer.More {
		number, more := r.numberAfter(n)
		if !more {
			return true
		}
		next = r.span.Start(number)
		r.passed++
	}
	cutBySize := answer.More && int64(len(answer.KVs)) < answer.limit
	if r.op.Limit == 0 || cutBySize {
		r.page.More, r.page.Next = true, bytes.Clone(next)
		return true
	}
	r.op.Key = next
	r.span, _ = r.tree.table.SpanOf(r.op.Key, r.op.End)
	return false
}
