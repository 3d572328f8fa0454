package client

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// share is all that a transaction does in one keyspace: what the protocol calls a part.
type share struct {
	c  *Client
	op kv.Txn
	// from has the origin of each operation of op.Then and op.Else, in their order.
	from struct{ then, otherwise []origin }
}

// origin is the place of an operation in a branch of the caller's parts.
type origin struct{ part, index int }

func (s *share) keyspace() string { return string(s.c.conn.Name) }

// describe names the keyspace, or the shard and its table, in an error.
func (s *share) describe() string { return catalog.Describe(s.keyspace()) }

// branch returns the operations that run, and their origins.
func (s *share) branch(succeeded bool) ([]kv.Op, []origin) {
	if succeeded {
		return s.op.Then, s.from.then
	}
	return s.op.Else, s.from.otherwise
}

// plan divides a flat transaction among the keyspaces that are known to hold its keys.
type plan struct {
	transaction
	shares []*share // of different keyspaces; at most twophase.MaxParts
}

func newPlan(x transaction) (*plan, error) {
	p := &plan{transaction: x}
	for i := range x.parts {
		if err := p.add(i); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *plan) add(part int) error {
	op := p.parts[part].op
	for _, compare := range op.Compares {
		s, err := p.shareOf(part, compare.Key)
		if err != nil {
			return err
		}
		s.op.Compares = append(s.op.Compares, compare)
	}
	for i, o := range op.Then {
		s, err := p.shareOf(part, keyOfFlat(o))
		if err != nil {
			return err
		}
		s.op.Then, s.from.then = append(s.op.Then, o), append(s.from.then, origin{part, i})
	}
	for i, o := range op.Else {
		s, err := p.shareOf(part, keyOfFlat(o))
		if err != nil {
			return err
		}
		s.op.Else, s.from.otherwise = append(s.op.Else, o), append(s.from.otherwise, origin{part, i})
	}
	return nil
}

func keyOfFlat(op kv.Op) []byte {
	var one [1]kv.Interval
	return appendIntervals(one[:0], op)[0].Key
}

// shareOf returns the share of the keyspace that holds a key of a part, and adds it if necessary.
// If the client learns of a split meanwhile, a shard and its child may both get a share. The
// shard then refuses its own.
func (p *plan) shareOf(part int, key []byte) (*share, error) {
	c := p.parts[part].holder(key)
	for _, s := range p.shares {
		if s.keyspace() != string(c.conn.Name) {
			continue
		} else if !s.c.hasSameLogin(c) {
			return nil, Refuse("use one login for all parts of a keyspace or table",
				"the transaction acts for both user %q and user %q in %s", s.c.as.user, c.as.user, s.describe())
		}
		return s, nil
	}
	if err := c.conn.Check(); err != nil {
		return nil, err
	} else if string(c.conn.Name) == string(pbft.ClusterKeyspace) {
		return nil, Refuse("use another keyspace", "keyspace %q is reserved for the cluster, and cannot take part in a transaction", c.conn.Name)
	} else if len(p.shares) == twophase.MaxParts {
		return nil, tableError(kv.CodeTooManyOps, narrowerAdvice, "the transaction spans more than %d keyspaces or shards, which is the limit", twophase.MaxParts)
	}
	p.shares = append(p.shares, &share{c: c})
	return p.shares[len(p.shares)-1], nil
}

const narrowerAdvice = "split the transaction, or give keys that change together the same route"

func (p *plan) wide() bool { return len(p.shares) > twophase.NarrowParts }

// try makes one attempt, which should be over by end. It returns replies if the transaction has committed.
func (p *plan) try(ctx context.Context, end time.Time) (_ []kv.TxnReply, result error) {
	switch len(p.shares) {
	case 0:
		return p.assemble(true, nil), nil
	case 1:
		return p.tryInOne(ctx)
	}
	if p.unlocked {
		return p.tryUnlocked(ctx, end)
	}
	leave, ok := p.enterWindow(ctx)
	if !ok {
		return nil, noTurn()
	}
	defer func() { leave(result) }()
	a, err := newAttempt(ctx, p)
	if err != nil {
		return nil, err
	}
	var replies []kv.TxnReply
	succeeded, err := a.run(outcome.Unrecorded(ctx), end) // the parts of an aborted attempt leave nothing
	p.turns.learn(a)
	if err == nil {
		if a.noteWrites(succeeded) {
			outcome.Note(ctx, outcome.Made)
		}
		var results [][]kv.Reply
		results, err = a.results(succeeded)
		replies = p.assemble(succeeded, results)
	}
	if Unknown(err) && p.onlyReads() { // a commit is then the same as an abort
		return nil, tableError(errAborted, "read again, with a longer timeout if the cluster is busy; see `tagma status`",
			"the transaction only reads, and has no result because %s did not answer its part", a.failure().describe())
	} else if Unknown(err) && replies == nil {
		outcome.Note(ctx, outcome.Possible)
	}
	return replies, err
}

// tryInOne sends an ordinary transaction, because one keyspace holds all keys.
func (p *plan) tryInOne(ctx context.Context) ([]kv.TxnReply, error) {
	s := p.shares[0]
	if err := s.c.txns.check(ctx, s.c, s.c.part.wrap(s.op).Encode()); err != nil {
		return nil, err
	}
	send := p.send
	if send == nil && p.turns.hasClaimed(s.c) {
		send = func(c *Client) (kv.Result, error) { return p.turns.execute(ctx, c, s.op) }
	} else if send == nil {
		send = func(c *Client) (kv.Result, error) { return c.ExecuteAll(ctx, s.op, nil) }
	}
	result, err := send(s.c)
	if reply, ok := result.Reply.(kv.TxnReply); ok && (err == nil || errors.Is(err, ErrIncomplete)) {
		return p.assemble(reply.Succeeded, [][]kv.Reply{reply.Replies}), err
	}
	_, _, err = replyOf[kv.TxnReply](result, err)
	return nil, s.explain(ctx, err)
}

// explain is Table.explain for the share of a shard.
func (s *share) explain(ctx context.Context, err error) error {
	if t := s.c.part.table; t != nil {
		return t.explain(ctx, err)
	}
	return err
}

// assemble puts the results of each share's branch into the order of the caller's parts.
func (p *plan) assemble(succeeded bool, results [][]kv.Reply) []kv.TxnReply {
	replies := make([]kv.TxnReply, len(p.parts))
	for i, part := range p.parts {
		branch := part.op.Else
		if replies[i].Succeeded = succeeded; succeeded {
			branch = part.op.Then
		}
		if len(branch) > 0 {
			replies[i].Replies = make([]kv.Reply, len(branch))
		}
	}
	for i, s := range p.shares {
		_, origins := s.branch(succeeded)
		for j, from := range origins {
			replies[from.part].Replies[from.index] = results[i][j]
		}
	}
	return replies
}
