package gateway

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

const (
	shardWatchBytes = 6 << 10 // of a table's watch for each of its shards: a goroutine and an interest
	shardsAtOnce    = 32      // whose events one watch reads or holds
)

// shardFeeds gets the changes for one watch of a table. Each shard is a keyspace, and so has a feed for
// each user. That feed's subscription and history serve all the user's watches of the table.
type shardFeeds struct {
	users *users
	who   login // as the table knows the caller
	keys  kv.Interval
	turns chan struct{} // see shardsAtOnce
}

// FollowShard implements client.ShardFollower.
func (s shardFeeds) FollowShard(ctx context.Context, keyspace string, shard *client.Client, from int64, yield func([]client.Revision, int64) error) error {
	if err := connectionOf(ctx).admitWatch(shardWatchBytes); err != nil {
		return err
	}
	holds(ctx, shardWatchBytes)
	defer holds(ctx, -shardWatchBytes)
	feed, release := s.users.feedOf(ctx, feedKey{s.who, keyspace}, shard)
	defer release()
	var now permit
	if err := untilAnswered(ctx, func() (err error) {
		now, err = feed.check(ctx, s.keys)
		return err
	}); err != nil {
		return err
	}
	r, err := feed.newReader(ctx, s.keys, from, now)
	if err != nil {
		return err
	}
	defer r.close()
	feed.reach(now.revision)
	r.turns = s.turns
	return r.follow(ctx, nil, nil, func(list []client.Revision, upTo int64) error {
		list = selectKeys(list, s.keys)
		held := memory.NewHold(ctx)
		defer held.Release()
		if err := held.Set(sizeOfAll(list)); err != nil {
			return err
		}
		return yield(list, upTo)
	})
}

// refreshForHeartbeats keeps the cursors of quiet watches recent, until the feed ends.
func (f *feed) refreshForHeartbeats() {
	time.AfterFunc(heartbeatEvery, func() {
		if f.ended() == nil {
			f.refresh(refreshPause)
			f.refreshForHeartbeats()
		}
	})
}

// selectKeys removes the events of other keys from a list. It modifies the list, but not the events, which the feed shares.
func selectKeys(list []client.Revision, keys kv.Interval) []client.Revision {
	other := func(e kv.Event) bool { return !keys.Contains(e.KV.Key) }
	list = slices.DeleteFunc(list, func(r client.Revision) bool { return !concerns(r, keys) })
	for i, r := range list {
		if slices.ContainsFunc(r.Events, other) {
			list[i].Events = slices.Clone(slices.DeleteFunc(slices.Clone(r.Events), other))
		}
	}
	return list
}
