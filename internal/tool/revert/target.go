package revert

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Scope names the keys of a revert.
type Scope struct {
	Keyspace string
	Table    string // empty for the keyspace itself
	Prefix   []byte // empty for all keys
}

// FileName returns a name for the scope's plan, by which a repetition finds it.
func (s Scope) FileName() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q", s.Keyspace, s.Table, s.Prefix))
	return fmt.Sprintf("revert-%x.plan", sum[:8])
}

// String describes the scope in a sentence.
func (s Scope) String() string {
	text := fmt.Sprintf("keyspace %q", s.Keyspace)
	if s.Table != "" {
		text = fmt.Sprintf("table %q of %s", s.Table, text)
	}
	if len(s.Prefix) > 0 {
		text = fmt.Sprintf("prefix %q of %s", s.Prefix, text)
	}
	return text
}

func (s Scope) equal(other Scope) bool {
	return s.Keyspace == other.Keyspace && s.Table == other.Table && bytes.Equal(s.Prefix, other.Prefix)
}

// rows is a keyspace or a table.
type rows interface {
	Txn(context.Context, kv.Txn) (kv.TxnReply, int64, error)
	Range(context.Context, kv.Range) (kv.RangeReply, int64, error)
	KeyHistory(ctx context.Context, key []byte, cursor string) (client.KeyHistory, error)
}

// Target is a keyspace or a table that can be reverted.
type Target struct {
	scope  Scope
	client *client.Client // of the keyspace
	table  *client.Table  // nil for a keyspace
	rows   rows
	items  bool // it is a DynamoDB table
}

// Open finds the target of a scope. c must be the client of the scope's keyspace, and table nil unless the scope has one.
// isDynamoDB says that the table has a schema.
func Open(c *client.Client, table *client.Table, s Scope, isDynamoDB bool) (*Target, error) {
	if isDynamoDB && len(s.Prefix) > 0 {
		return nil, advice.Usage("omit --prefix; --client or --until can narrow the revert instead", "%q is a DynamoDB table, whose items have no prefixes", s.Table)
	}
	t := &Target{scope: s, client: c, table: table, rows: c, items: isDynamoDB}
	if table != nil {
		t.rows = table.Raw() // a DynamoDB table that has lost its schema gets all its rows back
	}
	return t, nil
}

// header returns what binds a plan to the target.
func (t *Target) header(span Span) header {
	cluster := t.client.Genesis().ID()
	h := header{Format: format, Cluster: hex.EncodeToString(cluster[:]), Keyspace: []byte(t.scope.Keyspace),
		Table: t.scope.Table, Prefix: t.scope.Prefix, Items: t.items, Span: span}
	if t.table != nil {
		h.TableID = t.table.ID()
	}
	return h
}

// ErrForeignPlan is within the error for a plan of another cluster, or of an earlier table with the same name.
var ErrForeignPlan = errors.New("the plan cannot be finished")

// owns fails unless a plan was made for the target.
func (t *Target) owns(p *Plan) error {
	own := t.header(p.header.Span)
	switch {
	case !p.header.scope().equal(t.scope):
		return p.otherScope()
	case p.header.Cluster != own.Cluster:
		return fmt.Errorf("%w: %s was made for another cluster", ErrForeignPlan, p.path)
	case p.header.TableID != own.TableID:
		return fmt.Errorf("%w: table %q was deleted and created again after %s was made", ErrForeignPlan, t.scope.Table, p.path)
	}
	return nil
}

// keys returns the rows that a plan may have.
func (h *header) keys() kv.Interval {
	switch {
	case h.Items:
		return schema.Items
	case len(h.Prefix) > 0:
		return kv.Prefix(h.Prefix)
	}
	return kv.Interval{Key: []byte{0}, End: []byte{0}}
}

var errRestored = advice.Refuse("try again", "the table was restored while the revert was being planned")

// shardsAtOnce bounds the shards whose changed keys are in memory.
const shardsAtOnce = 16

// eachShard calls read concurrently for each shard that has some of the keys. A keyspace is its own only shard.
// If a call fails because its shard has split, the children get one each.
func (t *Target) eachShard(ctx context.Context, keys kv.Interval, read func(shard.Place, *client.Client) error) error {
	if t.table == nil {
		return read(shard.Place{}, t.client)
	}
	var restored atomic.Bool
	turns := make(chan struct{}, shardsAtOnce)
	return t.table.ControlPlane().Leaves(ctx, t.table.ControlPlane().PlaceOf(keys), func() { restored.Store(true) }, func(p shard.Place, c *client.Client) error {
		turns <- struct{}{}
		defer func() { <-turns }()
		if restored.Load() { // the walk has started again, and read cannot take back what it has done
			return errRestored
		}
		return read(p, c)
	})
}

// holder returns the client of the keyspace or shard that holds a key and its lease.
func (t *Target) holder(key []byte) (*client.Client, error) {
	if t.table == nil {
		return t.client, nil
	}
	return t.table.Route(kv.Key(key))
}
