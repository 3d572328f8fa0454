package client

import (
	"context"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/kv"
)

// Execute has one operation of the store executed; one that is kv.ReadOnly is
// read at q replicas and ordered only if they do not agree, with the same
// guarantee. An operation that the store refuses is an *Error around its kv.Code, and so is one that breaks the
// limits, which is not sent. kv.AccessEnable fails with [ErrOpenTable] while a table of the keyspace has no authentication.
func (c *Client) Execute(ctx context.Context, op kv.Op) (kv.Result, error) {
	if enablesAuth(op) {
		if err := refuseOpenTables(ctx, c); err != nil {
			return kv.Result{}, err
		}
	}
	if err := c.protectStream(ctx, op); err != nil {
		return kv.Result{}, err
	}
	if err := c.checkWrite(ctx, op); err != nil {
		return kv.Result{}, err
	}
	if c.part.isRoute() && concernsCopies(op) {
		return (&leaseCall{route: c, op: op}).run(ctx)
	}
	result, err := follow(c, func(c *Client) (kv.Result, error) { return c.send(ctx, op) })
	return c.orInParts(ctx, op, result, err)
}

// send is Execute in the client's own keyspace.
func (c *Client) send(ctx context.Context, op kv.Op) (kv.Result, error) {
	c = c.senderOf(op)
	raw, err := c.encode(ctx, op)
	if err != nil {
		return kv.Result{}, err
	}
	if kv.ReadOnly(op) {
		_, short := op.(kv.Access)
		_, login := op.(kv.SingleUseLogin)
		_, barrier := op.(kv.Barrier)
		return c.result(ctx, &conn.Call{Op: raw, Read: true, Exact: true, Short: short || login || barrier, Indexed: isIndexable(op)})
	}
	if isKeepAlive(op) {
		part, as := c.part, c.as
		c = c.bind(conn.Binding{Keyspace: string(c.conn.Name), KeepAlives: c.caller.keepAlives()})
		c.part, c.as = part, as
	}
	return c.result(ctx, &conn.Call{Op: raw, Transient: leavesNothing(op), Effect: effectOfAnswer})
}

// isIndexable reports whether replicas can answer a read-only operation as they would have after an earlier slot.
func isIndexable(op kv.Op) bool {
	switch op := op.(type) {
	case kv.Range, kv.Txn, kv.Barrier, kv.Versions:
		return true
	case kv.Access:
		return op.Do == kv.AccessStatus
	}
	return false
}

// encode checks the limits of an operation, and says for whom it is.
func (c *Client) encode(ctx context.Context, op kv.Op) ([]byte, error) {
	raw := c.envelope(op).Encode()
	return raw, c.checkLimits(ctx, raw)
}

// envelope wraps an operation for the client's user and shard.
func (c *Client) envelope(op kv.Op) kv.Op {
	if user := c.as.user; user != "" {
		op = kv.As{User: user, Salt: c.secretOf(user), Op: op}
	}
	return c.part.wrap(op)
}

// read reads. With exact the result's revision is the one that was read; else
// it is one that the store has had, and a read beside writes is not ordered for
// it.
func (c *Client) read(ctx context.Context, raw []byte, exact bool) (kv.Result, error) {
	return c.result(ctx, &conn.Call{Op: raw, Read: true, Exact: exact})
}

// result makes a call whose operation comes from encode.
func (c *Client) result(ctx context.Context, k *conn.Call) (kv.Result, error) {
	if !c.as.remembered {
		return c.callOnce(ctx, k)
	}
	again := *k // a Call is used once
	result, err := c.callOnce(ctx, k)
	if again.Op, err = c.withOtherSecret(ctx, again.Op, err); again.Op == nil {
		return result, err
	}
	result, err = c.callOnce(ctx, &again)
	k.Horizon = again.Horizon
	return result, err
}

func (c *Client) callOnce(ctx context.Context, k *conn.Call) (kv.Result, error) {
	k.Checked, k.FanOut = true, k.FanOut || c.caller.fanOut
	if k.MaxAge > 0 {
		stale := *k // a Call is used once
		if result, done, err := c.askStale(ctx, &stale); done {
			k.Horizon = stale.Horizon
			return result, err
		}
		k.MaxAge = 0
	}
	mark := c.conn.Fresh.Mark()
	out := c.conn.Do(ctx, k)
	if out.Err != nil {
		return kv.Result{}, c.explainRefusal(ctx, nil, out.Err)
	}
	result, err := decodeAnswer(out.Result)
	if out.Read {
		result.Revision = int64(out.Version)
	}
	if err == nil {
		c.conn.Fresh.Agreed(mark, uint64(result.Revision), k.Exact)
	}
	return result, c.explainRefusal(ctx, result.Reply, err)
}

// decodeAnswer reads what the replicas answered. An answer without a byte stands for
// one that did not fit into the reply.
func decodeAnswer(answer []byte) (kv.Result, error) {
	result, err := kv.DecodeResult(answer)
	switch {
	case err != nil && len(answer) == 0:
		return kv.Result{}, &Error{Outcome: OutcomeUnknown, Next: conn.UnknownAdvice + "; request a smaller range",
			Cause: "the result was omitted because it is too large"}
	case err != nil:
		return kv.Result{}, &Error{Outcome: OutcomeUnknown, Cause: "the answer is not a key-value result: the cluster runs a custom state machine or another release", Next: "use the client program and release that belong to the cluster"}
	case result.Code != kv.CodeOK:
		return result, refusedBy(result.Code)
	}
	return result, nil
}

// execute is Execute for an operation whose reply has a known type.
func execute[R kv.Reply](ctx context.Context, c *Client, op kv.Op) (reply R, revision int64, err error) {
	return replyOf[R](c.Execute(ctx, op))
}

// replyOf takes out of a result a reply of a known type.
func replyOf[R kv.Reply](result kv.Result, err error) (reply R, revision int64, _ error) {
	if err != nil {
		return reply, result.Revision, err
	}
	reply, ok := result.Reply.(R)
	if !ok {
		return reply, result.Revision, &Error{Outcome: OutcomeUnknown, Cause: "the operation was executed, but its result has an unexpected type", Next: "use the release that the cluster runs"}
	}
	return reply, result.Revision, nil
}

// Put sets a key. It returns the store's revision after it.
func (c *Client) Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error) {
	return execute[kv.PutReply](ctx, c, op)
}

// Get reads one key; ok is false if it does not exist.
func (c *Client) Get(ctx context.Context, key []byte) (pair kv.KV, ok bool, err error) {
	return c.GetStale(ctx, key, 0)
}

// Range reads keys. It returns the store's revision, which is not the one read
// at if the operation names another.
func (c *Client) Range(ctx context.Context, op kv.Range) (kv.RangeReply, int64, error) {
	return execute[kv.RangeReply](ctx, c, op)
}

// Delete removes keys.
func (c *Client) Delete(ctx context.Context, op kv.DeleteRange) (kv.DeleteReply, int64, error) {
	return execute[kv.DeleteReply](ctx, c, op)
}

// Txn runs a transaction.
func (c *Client) Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error) {
	return execute[kv.TxnReply](ctx, c, op)
}

// Compact forgets history below a revision. A shard of a table that has a stream refuses with [ErrStreamHistory].
func (c *Client) Compact(ctx context.Context, revision int64) error {
	_, _, err := execute[kv.CompactReply](ctx, c, kv.Compact{Revision: revision})
	return err
}
