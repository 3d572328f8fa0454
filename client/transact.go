package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// ErrConflict is within the Error of a transaction, update or snapshot that has met others on
// every attempt, until its time ran out. Nothing was done, so it is safe to try again.
var ErrConflict = errors.New("too many conflicts")

// Part is what a transaction does in one keyspace or table. See [Client.Transact].
type Part struct {
	client *Client // of a keyspace or a route, or the home of table
	table  *Table  // nil unless the keys may have any routes
	op     kv.Txn
}

// Part returns the part of a transaction that uses keys of c's keyspace, or of its route.
// It acts for c's user.
func (c *Client) Part(op kv.Txn) Part { return Part{client: c, op: op} }

// Part returns the part of a transaction that uses keys of the table, with any routes.
// It acts for the table's user.
func (t *Table) Part(op kv.Txn) Part { return Part{client: t.home, table: t, op: op} }

// holder returns the client of the keyspace that is known to hold a key of the part.
func (p *Part) holder(key []byte) *Client {
	if p.table != nil {
		return p.table.route(key).current()
	}
	return p.client.current()
}

// Transact runs one atomic, strictly serializable transaction over several keyspaces and tables.
// If the compares of all parts hold, every Then runs, and otherwise every Else. It returns one
// reply for each part, all with the same Succeeded. The parts must come from c or from clients
// that share its connection, and those of one keyspace must act for the same user.
//
// A single part within one keyspace or route is an ordinary transaction, as by [Client.ExecuteAll].
// Any other transaction:
//
//   - names only single keys, without new leases, revisions or nested transactions, and otherwise
//     fails with ErrCrossRoute and kv.CodeNotFlat;
//   - spans at most 256 keyspaces or shards, and has the limits of a
//     kv.Txn in each part and in each keyspace. It reads at most 2 MiB from each keyspace;
//   - must reach the replicas of all its keyspaces within 7 s, whatever the timeout;
//   - takes no locks if it only reads, unless its keys keep changing. With a read-only client key it
//     then keeps trying without locks;
//   - may report revision 0 for a pair that it has itself written.
//
// It waits its turn behind other transactions, and is retried after a snapshot or a split. When the
// deadline of ctx or else the client's timeout is near, it fails with [ErrConflict].
//
// If a keyspace does not answer in time, Transact aborts the transaction. That can take 1 s beyond
// the end of ctx, and only if it fails too is the outcome [Unknown]. If the transaction turns out
// to have committed, but results of reads or deletes are missing, the error is [ErrIncomplete].
// The replies then come with it, and have empty results in those places. A transaction without
// puts and deletes is retried in both cases.
func (c *Client) Transact(ctx context.Context, parts ...Part) ([]kv.TxnReply, error) {
	if err := c.checkOwnParts(parts); err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return nil, nil
	} else if len(parts) > 1 {
		return transaction{parts: parts}.run(ctx)
	}
	execute := parts[0].client.ExecuteAll
	if parts[0].table != nil {
		execute = parts[0].table.ExecuteAll
	}
	result, err := execute(ctx, parts[0].op, nil)
	reply, ok := result.Reply.(kv.TxnReply)
	if !ok {
		_, _, err = replyOf[kv.TxnReply](result, err)
		return nil, err
	}
	return []kv.TxnReply{reply}, err
}

func (c *Client) checkOwnParts(parts []Part) error {
	for i, p := range parts {
		if p.client == nil || p.client.conn.Router != c.conn.Router {
			return Refuse("make all parts with Client.Part or Table.Part, from the client that one call of Open returned",
				"part %d of the transaction does not belong to this client's connection", i+1)
		}
	}
	return nil
}

// transaction is one across routes or keyspaces, with all its attempts.
type transaction struct {
	parts []Part
	spans error // says which routes a table's transaction spans; may be nil
	// send runs the only part in a shard that holds all its keys. If it is nil, Client.ExecuteAll does.
	send func(*Client) (kv.Result, error)
	// unlocked has a transaction that only reads take no locks.
	unlocked bool
	// yields makes it fail with kv.CodeConflict instead of retrying, for a caller whose compares
	// the other transaction has probably made false.
	yields bool
	// turns is set by a caller whose turns outlast the transaction. One that yields takes them all itself.
	turns *turns
	// inTurn says that the caller has taken those for the first attempt.
	inTurn bool
}

// result is run for the single part of a table.
func (x transaction) result(ctx context.Context) (kv.Result, error) {
	replies, err := x.run(ctx)
	if replies == nil {
		return kv.Result{}, err
	}
	return kv.Result{Reply: replies[0]}, err
}

func (x transaction) run(ctx context.Context) ([]kv.TxnReply, error) {
	retry := newBackoff(ctx, x.parts[0].client)
	if err := x.check(ctx); err != nil {
		return nil, err
	}
	if x.onlyReads() {
		return x.read(ctx, retry)
	}
	return x.repeat(ctx, retry)
}

// repeat makes attempts until one ends the transaction, or the time runs out.
func (x transaction) repeat(ctx context.Context, retry *backoff) ([]kv.TxnReply, error) {
	if x.turns == nil {
		x.turns = newTurns(x.parts[0].client, retry)
		defer x.turns.end(ctx)
	} else if !x.yields {
		x.turns.retry = retry
	}
	waits := !x.yields && !x.inTurn
	for restarted := false; ; waits = !x.yields {
		p, err := newPlan(x)
		if err != nil {
			return nil, err
		}
		if waits && !x.unlocked && len(p.shares) > 1 {
			if x.turns.awaitCallers(ctx, p.shares) {
				x.turns.expectLocks()
			}
			if !x.turns.awaitKeyspaces(ctx, p.shares) {
				return nil, x.turns.explain(noTurn())
			}
		}
		replies, err := p.try(ctx, retry.end)
		switch {
		case err == nil || Unknown(err):
			return replies, err
		case errors.Is(err, errShardGone) && !restarted:
			restarted = true
		case !isTransient(err), x.yields && errors.Is(err, kv.CodeConflict):
			return nil, err
		}
		wait := retry.wait
		if isSplit(err) || x.turns.replaceBackoff() { // after a split the client knows the children, and has nothing to wait for
			wait = retry.retryAfter
		}
		if !wait(ctx, 0) {
			return nil, gaveUp(err, retry.attempts)
		}
	}
}

// isContention reports whether a part was refused because of what others are doing.
func isContention(err error) bool {
	return isSplit(err) || errors.Is(err, kv.CodeConflict) || errors.Is(err, kv.CodeTooManyLocks)
}

// isTransient reports whether an attempt that has done nothing may succeed with a new ID.
func isTransient(err error) bool {
	return isContention(err) || errors.Is(err, kv.CodeDeadline) || errors.Is(err, errAborted)
}

// gaveUp returns the error of a transaction whose last attempt has failed with err.
func gaveUp(err error, attempts int) error {
	if !isContention(err) {
		return err
	}
	cause, _ := advice.Split(err)
	return tableError(ErrConflict, "try again, with a longer timeout or fewer callers on the same keys; `tagma doctor` reports locks that are stuck",
		"time ran out after %d attempts that met a conflict or a split: %s", attempts, cause)
}

// firstKeyOf returns nil for a transaction without keys.
func firstKeyOf(op kv.Txn) []byte {
	if keys := appendIntervals(nil, op); len(keys) > 0 {
		return keys[0].Key
	}
	return nil
}

// check applies the rules that do not depend on where the keys are, so that a table accepts
// the same transactions before and after a split.
func (x transaction) check(ctx context.Context) error {
	c := x.parts[0].holder(firstKeyOf(x.parts[0].op))
	for _, p := range x.parts {
		holder := p.holder(firstKeyOf(p.op))
		if err := holder.checkWrite(ctx, p.op); err != nil {
			return err
		}
		err := c.txns.check(ctx, c, holder.part.wrap(kv.Prepare{Part: p.op}).Encode())
		if errors.Is(err, kv.CodeNotFlat) {
			return crossesRoutes(x.spans, kv.CodeNotFlat, "a transaction across routes or keyspaces may name only single keys, without leases, revisions or nested transactions", "name each key, or stay within one route")
		} else if err != nil {
			return err
		}
	}
	return nil
}

// crossesRoutes refuses a transaction that would be accepted within one route.
func crossesRoutes(spans, reason error, cause, next string) error {
	if spans != nil {
		where, route := advice.Split(spans)
		cause, next = cause+", and "+where, next+"; "+route
	}
	return tableError(fmt.Errorf("%w: %w", ErrCrossRoute, reason), next, "%s", cause)
}

// txnState is what the transactions of one connection have learned about the cluster.
type txnState struct {
	limits     atomic.Pointer[kv.Limits] // nil until they are read
	skewMillis atomic.Int64              // by which the cluster's clock is ahead of this one
	slow       slowKeyspaces
	callers    callerQueue
	hot        hotKeys
	window     attemptWindow
	wide       wideWindow
}

// doubts reports whether a share's part will probably be refused, come late or get no answer.
func (s *txnState) doubts(part *share) bool {
	return s.slow.has(part.keyspace()) || part.c.conn.MayRefuseWrites()
}

// limitsOf returns the cluster's limits. It asks c's keyspace unless they are known.
func (s *txnState) limitsOf(ctx context.Context, c *Client) (kv.Limits, error) {
	if limits := s.limits.Load(); limits != nil {
		return *limits, nil
	}
	return s.readLimits(ctx, c)
}

func (s *txnState) readLimits(ctx context.Context, c *Client) (kv.Limits, error) {
	limits, err := c.groupLimits(ctx)
	if err == nil {
		s.limits.Store(&limits)
	}
	return limits, err
}

// check is Client.checkLimits with limits that were read from the cluster, and so also knows
// those that are below the defaults. A part that only the replicas refuse would cost locks elsewhere.
func (s *txnState) check(ctx context.Context, c *Client, op []byte) error {
	limits, err := s.limitsOf(ctx, c)
	if err != nil {
		return err
	}
	if _, err = limits.DecodeOp(op); errors.Is(err, kv.CodeTooLarge) || errors.Is(err, kv.CodeTooManyOps) {
		if limits, err = s.readLimits(ctx, c); err != nil {
			return err
		}
		_, err = limits.DecodeOp(op)
	}
	if err != nil && isInShard(op) {
		limits = limits.ForShard()
	}
	switch code, _ := errors.AsType[kv.Code](err); code {
	case kv.CodeOK:
		return nil
	case kv.CodeTooLarge:
		return tableError(code, codeNext[code], "a part of the transaction has %d bytes, and max-request-bytes allows %d", len(op), limits.OpBytes)
	case kv.CodeTooManyOps:
		return tableError(code, codeNext[code], "a part of the transaction has more compares, or operations in a branch, than the %d that max-txn-ops allows", limits.TxnOps)
	default:
		return refusedBy(code)
	}
}
