package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// Keep keeps a lease alive until ctx ends. It returns sooner, with an error, once the
// lease may have ended: the cluster says so, or has not answered for the time to live.
func (c *Client) Keep(ctx context.Context, id int64) error {
	ttl := kv.MinTTL * time.Second
	keeper := *c
	keeper.caller.timesLeases = true
	alive := time.Now().Add(c.conn.Router.Timeout)
	if g := c.conn.LastGrant.Load(); g != nil && g.ID == id && g.Until.After(alive) {
		alive = g.Until // a busy cluster may take longer than the timeout for the first renewal
	}
	for {
		asked := time.Now()
		asking, cancel := context.WithDeadline(ctx, alive)
		reply, _, err := execute[kv.LeaseReply](asking, &keeper, kv.KeepAlive{ID: id})
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			ttl = time.Duration(reply.TTL) * time.Second
			alive = asked.Add(ttl)
		case errors.Is(err, kv.CodeLeaseNotFound) || !time.Now().Before(alive):
			return err
		}
		if !async.Sleep(ctx, renewalPause(ttl, time.Since(asked), time.Until(alive))) {
			return nil
		}
	}
}

func (t callerTraits) keepAlives() conn.KeepAlives {
	if t.timesLeases {
		return conn.TimedKeepAlives
	}
	return conn.UntimedKeepAlives
}

// renewalPause returns the pause after a renewal that has taken some time, and has left the lease some.
// A slow one shortens it, because the next may take as long.
func renewalPause(ttl, took, left time.Duration) time.Duration {
	return max(min(ttl/3-took, left/2), tick)
}

// ErrLockLost is within the Error of a Lock whose key was deleted, usually because its lease expired.
var ErrLockLost = errors.New("the lock key was deleted while waiting for the lock")

// Held is a name that a lease holds.
type Held struct {
	Key     []byte // stands for it: who deletes it lets go
	Created int64  // revision of the key; who holds the name later has a greater one
	Now     int64  // a revision at which it was held: what was done under it before is there
}

// Lock waits until nobody else holds a name, and holds it until the lease ends or the key
// is deleted. Whoever holds a name shows a value. Locks and elections of
// etcd's clients work alike: they exclude these and one another. It is told of events by
// follow; nil: it asks by itself.
func (c *Client) Lock(ctx context.Context, name string, lease int64, value []byte, follow Follower) (held Held, err error) {
	all := kv.Prefix([]byte(name + "/"))
	if follow == nil {
		follow = func(ctx context.Context, from int64, yield func([]Revision) error) error {
			return c.followOf(ctx, follower{from: from, selection: Selection{Keys: all}, yield: func(list []Revision, _ int64) error { return yield(list) }})
		}
	}
	if err := c.part.staysWhole(all); err != nil {
		return Held{}, err
	}
	held.Key = fmt.Appendf(nil, "%s/%x", name, lease)
	one := kv.Interval{Key: held.Key}
	first := kv.Range{Interval: all, SortBy: kv.TargetCreate, Limit: 1, KeysOnly: true} // values could find no room
	reply, now, err := replyOf[kv.TxnReply](c.ExecuteAll(ctx, kv.Txn{
		Compares: []kv.Compare{{Interval: one, Target: kv.TargetCreate, Relation: kv.Equal}},
		Then:     []kv.Op{kv.Put{Key: held.Key, Value: value, Lease: lease}, first},
		Else:     []kv.Op{kv.Range{Interval: one, KeysOnly: true}, first},
	}, nil))
	if err != nil {
		return Held{}, err
	}
	held.Created, held.Now = now, now
	if !reply.Succeeded {
		held.Created = reply.Replies[0].(kv.RangeReply).KVs[0].Create
	}
	if reply.Replies[1].(kv.RangeReply).KVs[0].Create == held.Created {
		return held, nil
	}
	if held.Now, err = c.turn(ctx, all, held.Created, follow); err == nil {
		return held, nil
	}
	if reply.Succeeded { // nobody waits any more; another call of the lease would
		own := kv.Compare{Interval: one, Target: kv.TargetCreate, Relation: kv.Equal, Number: held.Created}
		c.Txn(c.soon(context.WithoutCancel(ctx)), kv.Txn{Compares: []kv.Compare{own}, Then: []kv.Op{kv.DeleteRange{Interval: one}}})
	}
	return Held{}, err
}

// turn waits until the key that was made at a revision is the oldest of all, and returns one
// at which it is.
func (c *Client) turn(ctx context.Context, all kv.Interval, mine int64, follow Follower) (now int64, err error) {
	for {
		last, now, err := c.Range(ctx, kv.Range{Interval: all, MaxCreate: mine, SortBy: kv.TargetCreate, Descending: true, Limit: 2, KeysOnly: true})
		var e *Error
		switch {
		case errors.As(err, &e) && e.Err == nil && c.conn.Router.Rest(ctx):
			continue // no answer in time
		case err != nil:
			return 0, err
		case len(last.KVs) == 0 || last.KVs[0].Create != mine:
			return 0, &Error{Outcome: OutcomeNotDone, Cause: ErrLockLost.Error(), Next: "begin again", Err: ErrLockLost}
		case len(last.KVs) == 1:
			return now, nil
		}
		before := last.KVs[1].Key // whose end is the only one to wait for
		err = follow.Until(ctx, now+1, func(e *kv.Event) bool { return e.Deleted && bytes.Equal(e.KV.Key, before) })
		if err != nil && !c.conn.Router.Rest(ctx) {
			return 0, err
		}
	}
}

// Holder is the oldest key of a name, as Lock makes them; ok is false if nobody holds it.
func (c *Client) Holder(ctx context.Context, name string) (pair kv.KV, revision int64, ok bool, err error) {
	reply, revision, err := c.Range(c.soon(ctx), kv.Range{Interval: kv.Prefix([]byte(name + "/")), SortBy: kv.TargetCreate, Limit: 1})
	if err != nil || len(reply.KVs) == 0 {
		return pair, revision, false, err
	}
	return reply.KVs[0], revision, true, nil
}
