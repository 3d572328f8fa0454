package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// Snapshot is a table as it was at one moment: it has all of each transaction or none of it.
// It is only a revision for each shard, so it holds nothing in the cluster and needs no closing.
// It stays readable through splits and moves, until a shard compacts its revision. Reads then
// fail with kv.CodeCompacted. A Snapshot is safe for concurrent use.
type Snapshot struct {
	table     *Table
	tree      *shardTree // of the shards in revisions
	revisions shardRevisions
}

// shardRevisions has a revision for each of some shards that cover a table exactly once.
type shardRevisions map[*shardNode]int64

func (r shardRevisions) tree() *shardTree {
	for n := range r {
		return n.tree
	}
	return nil
}

// unpausedAttempts is how often a client that may not pause tries to find a table unchanged.
const unpausedAttempts = 5

// snapshotTimeout allows for a table that refuses to pause for 9 s after an abandoned snapshot.
const snapshotTimeout = 15 * time.Second

// Snapshot returns the table's state at a moment during the call. The table's user
// must be allowed to read all keys.
//
// If the table changes meanwhile, Snapshot keeps new transactions across shards from it until the
// running ones have ended. It then pauses all writes
// for a few round trips, and at most 2 s. A read-only client key may do neither, and fails with
// [ErrDenied] unless it finds the table idle.
//
// Readers stop a shard's writers for at most a quarter of the time, so a snapshot may have to wait for
// its turn, which it shares with the others that wait.
// It tries until the deadline of ctx, or else for [Options].Timeout, or for 15 s if neither is set,
// and then fails with [ErrConflict].
func (t *Table) Snapshot(ctx context.Context) (*Snapshot, error) {
	ctx, stop := t.home.conn.Router.WithDefault(ctx, snapshotTimeout)
	defer stop()
	var denied error
	for retry := newBackoff(ctx, t.home); ; {
		var rest time.Duration
		revisions, err := t.unlockedRevisions(ctx)
		if revisions == nil && err == nil && denied != nil {
			revisions, err = t.idleRevisions(ctx)
		}
		if revisions == nil && err == nil && denied == nil {
			if revisions, rest, err = t.pausedRevisions(ctx); errors.Is(err, ErrDenied) {
				denied, err = err, nil
			}
		}
		switch {
		case err != nil:
			return nil, t.explain(ctx, err)
		case revisions != nil:
			return &Snapshot{t, revisions.tree(), revisions}, nil
		case (denied == nil || retry.attempts+1 < unpausedAttempts) && retry.wait(ctx, rest):
		case denied != nil:
			return nil, tableError(ErrDenied, "use a client key that may write, or try again when the table is idle",
				"table %q keeps changing, and a read-only client key may not pause it for a snapshot", t.name)
		default:
			return nil, tableError(ErrConflict, "try again with a longer timeout, such as a minute, or take snapshots less often",
				"table %q keeps changing, and could not be paused for a snapshot in time: snapshots may stop its writers for only a part of the time", t.name)
		}
	}
}

// stableRevisions reads the revisions of all shards twice, and returns nil unless they are the same.
// A transaction that one shard had applied by the first round had locked its keys in all others by
// then, so the second round has waited for it [I21].
func (t *Table) stableRevisions(ctx context.Context) (shardRevisions, error) {
	return t.readTwice(func(c *Client) (int64, error) { return c.barrier(ctx, allKeys) })
}

var errLocked = errors.New("the shard has a write lock")

// unlockedRevisions is stableRevisions, but returns nil where that would wait, and so spends none of
// the time for which readers may stop writers.
func (t *Table) unlockedRevisions(ctx context.Context) (shardRevisions, error) {
	revisions, err := t.readTwice(func(c *Client) (int64, error) {
		result, err := c.scanOnce(ctx, kv.Scan{Op: kv.Barrier{Keys: allKeys}}, 0)
		if _, locked := result.Reply.(kv.ScanReply); locked {
			return 0, errLocked
		}
		return result.Revision, err
	})
	if errors.Is(err, errLocked) {
		return nil, nil
	}
	return revisions, err
}

// idleRevisions is stableRevisions, but does not wait for the locks of a table that is changing anyway.
func (t *Table) idleRevisions(ctx context.Context) (shardRevisions, error) {
	idle, err := t.readTwice(func(c *Client) (int64, error) {
		result, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus})
		return result.Revision, err
	})
	if idle == nil {
		return nil, err
	}
	return t.stableRevisions(ctx)
}

func (t *Table) readTwice(read func(c *Client) (int64, error)) (shardRevisions, error) {
	first, err := t.revisions(read)
	if err != nil {
		return nil, err
	}
	second, err := t.revisions(read)
	if err != nil || !maps.Equal(first, second) {
		return nil, err
	}
	return second, nil
}

// revisions reads one from each shard, following splits.
func (t *Table) revisions(read func(c *Client) (int64, error)) (shardRevisions, error) {
	var mu sync.Mutex
	revisions := shardRevisions{}
	return revisions, cmp.Or(t.readShards(func() { clear(revisions) }, func(c *Client) error {
		revision, err := read(c)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			revisions[c.part.node] = revision
		}
		return err
	})...)
}

// barrier returns the keyspace's revision, once no transaction is about to write to some keys.
func (c *Client) barrier(ctx context.Context, keys kv.Interval) (int64, error) {
	result, err := c.Execute(ctx, kv.Barrier{Keys: keys})
	return result.Revision, err
}

// pausedRevisions is stableRevisions while all shards are paused. If it returns none, rest is
// the time after which all shards will accept another pause.
func (t *Table) pausedRevisions(ctx context.Context) (revisions shardRevisions, rest time.Duration, err error) {
	p := tablePause{token: rand.Uint64(), paused: map[*shardNode]*Client{}}
	held, err := p.drain(ctx, t)
	if held {
		held, err = p.hold(t, func(c *Client) error { return p.add(ctx, c, false) })
	}
	if held {
		revisions, err = t.stableRevisions(ctx)
	}
	p.resume(ctx)
	if Unknown(err) { // of a pause, which changes no data and ends by itself
		cause, _ := advice.Split(err)
		err = tableError(errors.Unwrap(err), "try again, with a longer timeout if the cluster is busy; see `tagma status`", "a shard of table %q could not be paused: %s", t.name, cause)
	}
	return revisions, p.rest(), err
}

// Get is [Table.Get] at the snapshot's moment.
func (s *Snapshot) Get(ctx context.Context, key []byte) (pair kv.KV, ok bool, err error) {
	c := s.table.route(key)
	reply, _, err := replyOf[kv.RangeReply](follow(c, func(holder *Client) (kv.Result, error) {
		op, err := holder.encode(ctx, kv.Range{Interval: kv.Key(key), Revision: s.revisionAt(c.part.point)})
		if err != nil {
			return kv.Result{}, err
		}
		return holder.read(ctx, op, false)
	}))
	if err != nil || len(reply.KVs) == 0 {
		return pair, false, s.explain(ctx, err)
	}
	return reply.KVs[0], true, nil
}

// Pages is [Table.Pages] at the snapshot's moment. op must name no revision.
func (s *Snapshot) Pages(ctx context.Context, op kv.Range, yield func(page kv.RangeReply, revision int64) error) error {
	if op.Revision > 0 {
		return tableError(ErrTableArgument, "leave the revision out, or read from the table", "a snapshot cannot be read at revision %d", op.Revision)
	}
	if !s.table.layout.inOneRoute(op.Interval) {
		return s.explain(ctx, s.table.scan(ctx, op, s.revisions, yield))
	}
	c := s.table.route(op.Key)
	op.Revision = s.revisionAt(c.part.point)
	return s.explain(ctx, (&pager{c: c}).pages(ctx, op, op.Revision, yield))
}

// revisionAt returns the revision of the shard that held a point. Its descendants have that revision too [I19].
func (s *Snapshot) revisionAt(p shard.Point) int64 {
	n := s.tree.roots[p.Root]
	for s.revisions[n] == 0 {
		n = n.children.Load()[p.Bit(n.Depth)]
	}
	return s.revisions[n]
}

func (s *Snapshot) explain(ctx context.Context, err error) error {
	if errors.Is(err, kv.CodeCompacted) {
		return advice.Wrap(err, "take a new snapshot, and read it sooner", "the snapshot of table %q has expired, because a shard has compacted its history", s.table.name)
	}
	return s.table.explain(ctx, err)
}
