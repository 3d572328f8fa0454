package client

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/kv"
)

// Selection says which changes to read.
type Selection struct {
	Keys   kv.Interval // the zero value means all keys
	PrevKV bool        // include each key's previous value
	// Received, if not nil, is told the size of each page of events, and ends the call by
	// returning an error. A revision is returned whole, however many pages it has.
	Received func(bytes int) error
}

// upgradePoll is how long a client takes a cluster of protocol version 1 to stay so.
const upgradePoll = 10 * time.Second

// RevisionsOf is [Client.Revisions] for a selection. From protocol version 2 on the replicas
// select the keys, so the changes of other keys cost little or nothing.
func (c *Client) RevisionsOf(ctx context.Context, from, to int64, s Selection) (list []Revision, next int64, err error) {
	list, err = follow(c, func(c *Client) (list []Revision, err error) { // a revision comes whole from one shard
		list, next, err = c.revisionsOf(ctx, from, to, s)
		return list, err
	})
	return list, next, err
}

func (c *Client) revisionsOf(ctx context.Context, from, to int64, s Selection) (list []Revision, next int64, err error) {
	var pages pager
	for op := (kv.Changes{From: kv.Position{Revision: from}, To: to, PrevKV: s.PrevKV}); ; {
		if op.From.Sub == 0 { // only the rest of a revision is fixed
			pages = pager{c: c}
		}
		reply, err := pages.changes(ctx, op, s.Keys)
		if err != nil {
			return nil, from, err
		}
		if reply.Next == op.From && from <= to { // the replicas are still recording a large delete
			if !c.conn.Router.Rest(ctx) {
				return nil, from, Refuse("read again", "cancelled while the replicas were recording a large delete")
			}
			continue
		}
		size := 0
		for _, e := range reply.Events {
			if len(s.Keys.Key)+len(s.Keys.End) > 0 && !s.Keys.Contains(e.KV.Key) {
				continue
			}
			if n := len(list); n == 0 || list[n-1].Number != e.KV.Mod {
				list = append(list, Revision{Number: e.KV.Mod})
			}
			last := &list[len(list)-1]
			last.Events = append(last.Events, e)
			size += pairSize(&e.KV) + pairSize(e.Prev)
		}
		if s.Received != nil {
			if err := s.Received(size); err != nil {
				return nil, from, err
			}
		}
		if reply.Next.Sub == 0 {
			return list, reply.Next.Revision, nil
		}
		op.From, op.To = reply.Next, reply.Next.Revision // the rest of it, and no other
	}
}

// changes reads one page, which may include the events of other keys.
func (p *pager) changes(ctx context.Context, op kv.Changes, keys kv.Interval) (kv.ChangesReply, error) {
	c := p.c
	var ask kv.Op = op
	selective := len(keys.Key) > 0 && max(len(keys.Key), len(keys.End)) <= kv.MaxKey && c.conn.Router.After(0) >= c.conn.Version1Until.Load()
	if selective {
		ask = kv.KeyChanges{Changes: op, Keys: keys}
	}
	reply, _, err := replyOf[kv.ChangesReply](p.read(ctx, ask, op.From.Sub > 0))
	if selective && errors.Is(err, kv.CodeMalformed) {
		c.conn.Version1Until.Store(c.conn.Router.After(upgradePoll))
		return p.changes(ctx, op, kv.Interval{})
	}
	if op.PrevKV && len(reply.Events) == 1 {
		err = c.completePrev(ctx, &reply.Events[0])
	}
	return reply, err
}

// completePrev reads a previous pair that did not fit one reply together with its event.
func (c *Client) completePrev(ctx context.Context, e *kv.Event) error {
	if e.Prev != nil || !e.Deleted && e.KV.Version == 1 {
		return nil
	}
	found, _, err := replyOf[kv.RangeReply](c.readPage(ctx, kv.Range{Interval: kv.Interval{Key: e.KV.Key}, Revision: e.KV.Mod - 1}, true))
	if len(found.KVs) > 0 {
		e.Prev = &found.KVs[0]
	}
	if errors.Is(err, kv.CodeCompacted) {
		return nil
	}
	return err
}
