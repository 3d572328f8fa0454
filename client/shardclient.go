package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// tablePart makes a Client that of a part of a table. The client of a route has no node, and
// sends each operation through the client of the shard that holds the route at the time. The
// client of a shard stays with its node, and fails with errSplit once that has split.
type tablePart struct {
	table *Table // nil for the client of a keyspace
	point shard.Point
	node  *shardNode
	mode  shardMode
}

// shardMode says how the client of a shard sends its operations.
type shardMode uint8

const (
	withHeader shardMode = iota // in a kv.InShard, if the shard has a header
	asKeyspace                  // as they are, which also works where a deletion has removed the header
	asPointer                   // for the access rules of a shard that has split
)

var (
	// errSplit says that a shard has done nothing, and that its children are known.
	errSplit = &Error{Outcome: OutcomeNotDone, Err: kv.CodeSplit, Cause: "the table's shard has split", Next: "try again"}
	// errShardGone says that a shard of an existing table has done nothing, because it has no header.
	errShardGone = &Error{Outcome: OutcomeNotDone, Err: kv.CodeNoShard, Cause: "a shard of the table is missing: its keyspace was deleted, or lost in a recovery",
		Next: "try again; if it stays missing, restore the table from a backup"}
)

func isSplit(err error) bool { return errors.Is(err, errSplit) }

func isGone(err error) bool { return errors.Is(err, errShardGone) && !Unknown(err) }

func (p *tablePart) isRoute() bool { return p.table != nil && p.node == nil }

// staysWhole fails if a split could take some of a lock's keys away from the client of a route.
// The lock would work until then, and afterwards have two holders.
func (p *tablePart) staysWhole(keys kv.Interval) error {
	if !p.isRoute() {
		return nil
	}
	if tree := p.table.tree.Load(); !tree.grows.Load() || tree.table.InOneRoute(keys.Key, keys.End) && tree.table.Locate(keys.Key) == p.point {
		return nil
	}
	return p.table.layout.crossRoute("the lock's keys begin with %.64q, and are not all in the client's route", keys.Key)
}

// wrap returns what is sent for an operation.
func (p *tablePart) wrap(op kv.Op) kv.Op {
	if !p.wraps() {
		return op
	}
	return kv.InShard{Op: op, EvenIfSplit: p.mode == asPointer}
}

func (p *tablePart) wraps() bool {
	return p.node != nil && (p.mode == asPointer || p.mode == withHeader && p.node.hasHeader())
}

// shardClient returns the client of one of a table's shards. It acts for c's user.
func (c *Client) shardClient(t *Table, n *shardNode, mode shardMode) *Client {
	s := c.bind(conn.Binding{Keyspace: n.keyspace})
	s.as, s.part = c.as, tablePart{table: t, node: n, mode: mode}
	return s
}

// oneOfMany is shardClient for a caller that calls other shards at the same time.
func (t *Table) oneOfMany(n *shardNode, mode shardMode) *Client {
	s := t.home.shardClient(t, n, mode)
	s.caller.fanOut = true
	return s
}

// current returns the client of the shard that holds c's route as far as is known, or c if it has none.
func (c *Client) current() *Client {
	if !c.part.isRoute() {
		return c
	}
	return c.shardClient(c.part.table, c.part.table.tree.Load().leaf(c.part.point), withHeader)
}

// follow calls do with c or, for the client of a route, with that of the route's shard. It calls
// again only after a definite refusal: after a timeout the operation may have run, and a child
// would run it a second time, because sessions stay with the parent.
func follow[R any](c *Client, do func(*Client) (R, error)) (R, error) {
	if !c.part.isRoute() {
		return do(c)
	}
	for restarted := false; ; {
		s := c.current()
		result, err := do(s)
		switch {
		case err == nil:
			return result, nil
		case isSplit(err) && s.part.node.children.Load() != nil:
		case errors.Is(err, errShardGone) && !restarted:
			restarted = true
		default:
			return result, err
		}
	}
}

// explainRefusal turns what a shard of a table has refused into errSplit, errShardGone or
// ErrNoTable where one of them is the cause. reply came with the refusal.
func (c *Client) explainRefusal(ctx context.Context, reply kv.Reply, err error) error {
	p := &c.part
	if err == nil || p.node == nil || Unknown(err) || errors.Is(err, kv.CodeNoRight) {
		return c.explainGrants(reply, err)
	}
	switch pointer, _ := reply.(kv.ShardReply); {
	case p.node.learn(pointer.Header):
		return errSplit
	case p.mode != withHeader:
	case errors.Is(err, kv.CodeNoShard):
		return p.table.missingShard(ctx, p.node, err)
	case needsUser(err):
		if state, _ := deletionOf(c.Keyspace(p.node.keyspace)).state(ctx); state >= shardLocked {
			return p.table.lockedShard(ctx, p.node, err)
		}
	case lacksSpace(err), errors.Is(err, kv.CodeCompacted) && !p.wraps():
		// A pointer may refuse in these ways too, while its children have room and history.
		if header, _ := c.shardHeader(ctx); p.node.learn(header) {
			return errSplit
		}
	}
	return err
}

// shardHeader reads the encoded header of c's keyspace. It is empty if there is none.
func (c *Client) shardHeader(ctx context.Context) ([]byte, error) {
	reply, _, err := execute[kv.ShardReply](c.soon(ctx), c.Keyspace(string(c.conn.Name)), kv.GetShard{})
	return reply.Header, err
}

// missingShard finds out why a shard has no header. If the table still exists, a recovery may
// have undone splits or the upgrade, so all that is known of its shards is forgotten.
func (t *Table) missingShard(ctx context.Context, n *shardNode, refusal error) error {
	if state, err := deletionOf(t.home.Keyspace(n.keyspace)).state(ctx); err != nil {
		return unexplained(refusal, err)
	} else if state >= shardLocked {
		return t.lockedShard(ctx, n, refusal)
	}
	switch now, err := openTable(ctx, t.name, t.home); {
	case errors.Is(err, ErrNoTable), err == nil && now.layout.ID != t.layout.ID:
		return t.deleted()
	case err != nil:
		return unexplained(refusal, err)
	default:
		t.tree.CompareAndSwap(n.tree, newShardTree(n.tree.table, now.layout.grows()))
		return errShardGone
	}
}

// unexplained is the error for a missing shard whose table could not be read. After a timeout, the
// refusal would suggest a lasting loss, although a restore may only have undone a split.
func unexplained(refusal, err error) error {
	if _, refused := errors.AsType[kv.Code](err); refused {
		return refusal
	}
	cause, _ := advice.Split(err)
	return tableError(err, "try again; see `tagma status`", "the table's shards have changed, and could not be looked up: %s", cause)
}

// lockedShard explains a shard that a deletion of the table has locked. The table may since have
// been restored from a backup that predates the shard. An ancestor then serves, or has other children.
// Callers may finish the deletion, so only the answers of all ancestors count as proof of it.
func (t *Table) lockedShard(ctx context.Context, n *shardNode, refusal error) error {
	for ancestor := n.tree.roots[n.Root]; ancestor != n; {
		c := t.home.Keyspace(ancestor.keyspace)
		raw, err := c.shardHeader(ctx)
		if err != nil {
			return unexplained(refusal, err)
		}
		h, ok := shard.Decode(raw)
		if !ok {
			return t.headerlessAncestor(ctx, ancestor, refusal)
		}
		side := shard.Point{Bits: n.Prefix}.Bit(ancestor.Depth)
		ancestor = ancestor.children.Load()[side]
		if h.Children[side] != ancestor.keyspace {
			t.tree.CompareAndSwap(n.tree, newShardTree(n.tree.table, true))
			return errShardGone
		}
	}
	return t.deleted()
}

// headerlessAncestor tells an ancestor that is deleted too from one that was restored from before the table's upgrade.
func (t *Table) headerlessAncestor(ctx context.Context, n *shardNode, refusal error) error {
	state, err := deletionOf(t.home.Keyspace(n.keyspace)).state(ctx)
	if err != nil {
		return unexplained(refusal, err)
	}
	if state >= shardLocked {
		return t.deleted()
	}
	t.tree.CompareAndSwap(n.tree, newShardTree(n.tree.table, n.Depth > 0))
	return errShardGone
}

func (t *Table) deleted() error {
	return tableError(ErrNoTable, "open it again if it was recreated; if `tagma table ls` still shows the old one, repeat its deletion", "table %q was deleted", t.name)
}

// shardsAtOnce bounds the shards on which one operation on a table works concurrently.
const shardsAtOnce = 64

// shardWalk visits shards and, where they turn out to have split, their descendants.
type shardWalk struct {
	table *Table
	mode  shardMode
	limit int // of concurrent calls; shardsAtOnce if 0

	// leaf is called for each shard that is not known to have split. If it fails with errSplit,
	// the walk goes on to the children.
	leaf func(c *Client) error
	// pointer, unless nil, is called for each shard that has split, after its descendants.
	pointer func(c *Client, below []error) error
	// discard, unless nil, drops what the calls of leaf have read, so that a walk of the whole table can start again.
	discard func()

	reached *sync.Map // the keyspaces to leave out; may be nil
	// last, unless nil, is a route whose shard is visited only after all others have succeeded.
	last *shard.Point
}

// all walks the whole table. It returns one error, or nil, for each call that counts.
//
// If a restore or a recovery has undone splits, it walks the table once more. Without discard,
// it then leaves out the shards that it has reached, so that no write runs twice.
func (w shardWalk) all() []error {
	var reached sync.Map // by keyspace: struct{}
	first := w
	first.leaf = func(c *Client) error {
		err := w.leaf(c)
		if !isGone(err) && (!isSplit(err) || Unknown(err)) {
			reached.Store(c.part.node.keyspace, struct{}{})
		}
		return err
	}
	errs := first.from(w.table.tree.Load().roots...)
	if !slices.ContainsFunc(errs, isGone) {
		return errs
	}
	if w.discard != nil {
		w.discard()
		return w.from(w.table.tree.Load().roots...)
	}
	w.reached = &reached
	return append(slices.DeleteFunc(errs, isGone), w.from(w.table.tree.Load().roots...)...)
}

func (w shardWalk) from(nodes ...*shardNode) []error {
	if w.limit == 0 {
		w.limit = shardsAtOnce
	}
	return w.each(nodes, make(chan struct{}, w.limit))
}

func (w *shardWalk) each(nodes []*shardNode, turns chan struct{}) []error {
	errs := make([][]error, len(nodes))
	last := slices.IndexFunc(nodes, func(n *shardNode) bool { return w.last != nil && n.Covers(*w.last) })
	var running sync.WaitGroup
	for i, n := range nodes {
		if i != last {
			running.Go(func() { errs[i] = w.visit(n, turns) })
		}
	}
	running.Wait()
	if last >= 0 && cmp.Or(slices.Concat(errs...)...) == nil {
		errs[last] = w.visit(nodes[last], turns)
	}
	return slices.Concat(errs...)
}

func (w *shardWalk) visit(n *shardNode, turns chan struct{}) []error {
	if w.reached != nil {
		if _, reached := w.reached.Load(n.keyspace); reached {
			return nil
		}
	}
	inTurn := func(mode shardMode, do func(*Client) error) error {
		turns <- struct{}{}
		defer func() { <-turns }()
		return do(w.table.oneOfMany(n, mode))
	}
	if n.children.Load() == nil {
		if err := inTurn(w.mode, w.leaf); !isSplit(err) || Unknown(err) {
			return []error{err}
		}
	}
	below := w.each(n.children.Load()[:], turns)
	if w.pointer == nil || slices.ContainsFunc(below, isGone) { // then n may be gone too, and the next walk decides
		return below
	}
	return append(below, inTurn(asPointer, func(c *Client) error { return w.pointer(c, below) }))
}

// eachShard calls do for all shards that hold keys.
func (t *Table) eachShard(do func(c *Client) error) []error {
	return shardWalk{table: t, leaf: do}.all()
}

// readShards is eachShard for results that must cover the table exactly once. See shardWalk.discard.
func (t *Table) readShards(discard func(), read func(c *Client) error) []error {
	return shardWalk{table: t, leaf: read, discard: discard}.all()
}
