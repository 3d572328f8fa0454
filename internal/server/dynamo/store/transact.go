package store

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// tokenLife is how long a token makes a transaction idempotent: DynamoDB's ten minutes, and a margin for the clocks of different groups.
const tokenLife = 10*time.Minute + 30*time.Second

// Token is a ClientRequestToken with the digest of its request.
type Token struct {
	Text   string
	Digest [sha256.Size]byte
}

// ErrRepeated says that a transaction with the same token and digest has already committed.
var ErrRepeated = errors.New("the transaction has already committed")

var errOutcomeLost error = apierr.New(apierr.Internal, "The gateway failed while it carried out the write")

// Transact carries out changes to different items atomically. If the Err of any outcome is set, it has done nothing. token may be nil.
func (s *Store) Transact(ctx context.Context, changes []Change, token *Token) ([]Outcome, error) {
	c, outcomes, first := commit{store: s}, make([]Outcome, len(changes)), changes[0].Table
	for _, change := range changes {
		c.add(change.Ref)
		if change.Table.Schema.Name < first.Schema.Name {
			first = change.Table
		}
	}
	if token != nil {
		c.token = &tokenRow{Ref: Ref{first, schema.Token(token.Text)}, digest: token.Digest}
	}
	c.evaluate = func() bool {
		valid, written := true, token != nil
		for i, it := range c.items {
			outcomes[i] = it.apply(&changes[i])
			valid = valid && outcomes[i].Err == nil
			written = written || it.written
		}
		return valid && written
	}
	err := c.run(ctx)
	if errors.Is(err, ErrConflict) && c.lost {
		err = c.explainLoss(ctx)
	}
	if errors.Is(err, ErrRepeated) { // the caller takes that for this gateway's write
		s.client.ControlPlane().DiscardHorizons()
	}
	return outcomes, err
}

// errTooSlow is no conflict, so that SDKs repeat the transaction.
var errTooSlow = errors.New("time ran out before another attempt could be made")

// explainLoss follows compares that have failed too late for another attempt. Unless an item has
// changed, the cause was a fence, as it is for the first write to each shard.
func (c *commit) explainLoss(ctx context.Context) error {
	if !c.raced {
		held := memory.NewHold(ctx)
		defer held.Release()
		if err := c.read(ctx, 0, &held); err != nil {
			return err
		}
	}
	if c.raced {
		return ErrConflict
	}
	return errTooSlow
}

// tokenRow is the row that a transaction writes for its token. Its value is the digest, and the cluster's time in seconds.
type tokenRow struct {
	Ref
	digest [sha256.Size]byte
	seen   sighting
	now    time.Time
}

// check takes the row as it was read, and fails if the token is in use.
func (t *tokenRow) check(ctx context.Context, s *Store, r fetched) (err error) {
	pair := r.pair
	t.seen = r.sighting()
	if t.now, err = s.now(ctx, t.Table); err != nil || !tokenIsLive(pair.Value, t.now) {
		return err
	} else if [sha256.Size]byte(pair.Value) == t.digest {
		return ErrRepeated
	}
	return apierr.New(apierr.TokenMismatch, "The request uses the same client token as a previous, but non-identical request")
}

func tokenIsLive(value []byte, now time.Time) bool {
	return len(value) == sha256.Size+8 && now.Sub(time.Unix(int64(binary.BigEndian.Uint64(value[sha256.Size:])), 0)) < tokenLife
}

func (t *tokenRow) txn(writes bool) kv.Txn {
	op := kv.Txn{Compares: []kv.Compare{t.seen.unchanged(t.Row)}}
	if writes {
		op.Then = []kv.Op{kv.Put{Key: t.Row, Value: binary.BigEndian.AppendUint64(t.digest[:], uint64(t.now.Unix()))}}
	}
	return op
}

// TransactGet reads items as of one moment, and yields them in order. A missing one is nil.
func (s *Store) TransactGet(ctx context.Context, refs []Ref, yield func(i int, item attr.Map) error) error {
	parts := make([]client.Part, len(refs))
	for i, r := range refs {
		if err := r.Table.checkNotDeleted(ctx, r.Row, 0); err != nil {
			return err
		}
		parts[i] = r.Table.rows.Part(kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key(r.Row)}}})
	}
	rows, decoded := memory.NewHold(ctx), memory.NewHold(ctx)
	defer rows.Release()
	defer decoded.Release()
	leave, err := awaitRoom(ctx, &rows, func() int { return expectedOf(refs) })
	if err != nil {
		return err
	}
	replies, err := s.client.Transact(ctx, parts...)
	leave()
	if err != nil {
		return err
	}
	pairs := make([]kv.KV, len(refs))
	for i, reply := range replies {
		if found := reply.Replies[0].(kv.RangeReply).KVs; len(found) > 0 {
			pairs[i] = found[0]
		}
		refs[i].Table.sizes.note(pairs[i])
	}
	if err := rows.Set(sizeOf(pairs)); err != nil {
		return err
	}
	for i, pair := range pairs {
		decoded.Release()
		item, err := decode(&decoded, pair)
		if err != nil {
			return err
		}
		if err := yield(i, item); err != nil {
			return err
		}
	}
	return nil
}
