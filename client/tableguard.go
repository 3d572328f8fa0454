package client

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/kv"
)

// A DynamoDB table keeps its items, index entries and schema in rows that must change together, so a put or a delete
// from anybody but a gateway corrupts it. Replicas know nothing of that, so the client refuses such writes:
//
//  1. A table whose routes do not end at the first "/" is no DynamoDB table, and an ordered table always is one.
//  2. Any other table is one if it has a schema, as are those from before protocol version 8. The first write reads
//     the schema's row, and the connection remembers the answer with the table's shards.
//  3. The schema's shard may be down while that of the write is not. If the read fails, a write goes on only if its
//     keys are none that a gateway stores, because it can then damage nothing, whatever the table is.
//
// For example, while the schema's shard is down, a new client can put "ann/cart", and cannot delete the prefix "i".

// Errors within the Error of a change that was refused to protect a DynamoDB table. See [Table.Raw].
var (
	ErrDynamoDBTable     = errors.New("the table is a DynamoDB table")
	ErrDeletionProtected = errors.New("the table has deletion protection")
)

// Raw returns a Table that also writes the rows of a DynamoDB table, and whose Drop ignores deletion protection.
// It is for repairs: its writes bypass the table's indexes and checks.
func (t *Table) Raw() *Table {
	raw := *t
	raw.raw = true
	return &raw
}

const (
	schemaPatience = 2 * time.Second  // for which a harmless write waits for the schema's row
	schemaRetry    = 30 * time.Second // after which it waits again, if that read has failed
)

// tableKind is what a connection knows of whether a table has a schema.
type tableKind struct {
	hasSchema atomic.Pointer[bool]      // nil until the row was read
	failed    atomic.Pointer[time.Time] // when a read of it last failed; nil if none has
}

// schemaHead is as much of a schema as the client needs. Package dynamo/schema has the rest, and the layout of the rows.
type schemaHead struct {
	Format    int    `json:"format"`
	Version   string `json:"version"`
	Protected bool   `json:"protected"`
	Key       struct {
		Partition []struct{} `json:"partition"`
	} `json:"key"`
}

const schemaRow = "m/"

// gatewayRoute matches the routes that gateways store in a table that is not ordered.
var gatewayRoute = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(m|(i|x\w{8})[0-9a-f]{6}[\w-]+|t[0-9a-f]{32}|f[0-9]+|w[a-z]+)/`)
})

func (l TableLayout) suitsDynamoDB() bool { return l.RouteSeparator == "/" && l.RouteDepth == 1 }

// readSchema returns nil if the table has no schema. An application may use the same key for something else.
func (t *Table) readSchema(ctx context.Context) (*schemaHead, error) {
	pair, _, err := t.Get(t.home.soon(ctx), []byte(schemaRow))
	if err != nil {
		return nil, except(err, kv.CodeDenied) // the table has users, so no gateway can serve it
	}
	var head schemaHead
	if json.Unmarshal(pair.Value, &head) != nil || head.Format < 1 || head.Version == "" || len(head.Key.Partition) == 0 {
		return nil, nil
	}
	return &head, nil
}

// writesAny reports whether an operation may put or delete some keys that match.
func writesAny(op kv.Op, match func(kv.Interval) bool) bool {
	switch op := op.(type) {
	case kv.Put:
		return match(kv.Key(op.Key))
	case kv.DeleteRange:
		return match(op.Interval)
	case kv.Drop:
		return match(allKeys)
	case kv.As:
		return writesAny(op.Op, match)
	case kv.InTurn:
		return writesAny(op.Op, match)
	case kv.Txn:
		writes := func(inner kv.Op) bool { return writesAny(inner, match) }
		return slices.ContainsFunc(op.Then, writes) || slices.ContainsFunc(op.Else, writes)
	}
	return false
}

func anyKeys(kv.Interval) bool { return true }

// checkWrite refuses an operation that writes to a DynamoDB table.
func (t *Table) checkWrite(ctx context.Context, op kv.Op) (err error) {
	if t.raw || !t.layout.suitsDynamoDB() || !writesAny(op, anyKeys) {
		return nil
	}
	refuse := t.layout.ordered()
	if !refuse {
		refuse, err = t.hasSchemaFor(ctx, op)
	}
	if refuse {
		return tableError(ErrDynamoDBTable, "write items through DynamoDB's API, or with `tagma load`; only to repair its rows, use --raw or Table.Raw",
			"table %q is a DynamoDB table, and a write to its rows would bypass its indexes and checks", t.name)
	}
	return err
}

// hasSchemaFor carries out steps 2 and 3.
func (t *Table) hasSchemaFor(ctx context.Context, op kv.Op) (bool, error) {
	kind := &t.tree.Load().kind
	if known := kind.hasSchema.Load(); known != nil {
		return *known, nil
	}
	harmless := !writesAny(op, func(keys kv.Interval) bool { return !t.layout.inOneRoute(keys) || gatewayRoute().Match(keys.Key) })
	reading := ctx
	if harmless {
		if failed := kind.failed.Load(); failed != nil && time.Since(*failed) < schemaRetry {
			return false, nil
		}
		patience := schemaPatience
		if deadline, ok := ctx.Deadline(); ok {
			patience = min(patience, time.Until(deadline)/2)
		}
		var cancel context.CancelFunc
		reading, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	head, err := t.readSchema(reading)
	switch {
	case err == nil:
		kind.hasSchema.Store(new(head != nil))
	case harmless:
		kind.failed.Store(new(time.Now()))
		return false, nil
	}
	return head != nil, err
}

// checkProtection refuses to delete a DynamoDB table that has deletion protection.
func (t *Table) checkProtection(ctx context.Context) error {
	if !t.layout.suitsDynamoDB() {
		return nil
	}
	head, err := t.readSchema(ctx)
	switch {
	case errors.Is(err, ErrNoTable), isGone(err), needsUser(err): // its schema is deleted or lost, or no gateway can read it
		return nil
	case head != nil && head.Protected:
		return tableError(ErrDeletionProtected, "disable that with DynamoDB's UpdateTable first; if no gateway can serve the table, use --raw or Table.Raw",
			"table %q is a DynamoDB table with deletion protection", t.name)
	}
	return err
}

// checkWrite is Table.checkWrite for the client of a route or a shard, also if that was opened by its keyspace's name.
func (c *Client) checkWrite(ctx context.Context, op kv.Op) error {
	if c.part.mode != withHeader { // the table is being created or deleted
		return nil
	}
	if c.part.table != nil {
		return c.part.table.checkWrite(ctx, op)
	}
	if !writesAny(op, anyKeys) {
		return nil
	}
	t, err := c.tableOfShard(ctx)
	if t == nil {
		return err
	}
	return t.checkWrite(ctx, op)
}

// tableOfShard returns the table of which c's keyspace is a shard. It returns nil if there is none that c may open.
func (c *Client) tableOfShard(ctx context.Context) (*Table, error) {
	member := string(c.conn.Name)
	keyspace, name, ok := catalog.TableOf(member)
	if !ok || strings.HasSuffix(member, "/") {
		return nil, nil
	}
	if t, known := c.shards.ownerOf(member); known {
		return t, nil
	}
	t, err := c.Keyspace(keyspace).Table(ctx, name)
	switch {
	case errors.Is(err, ErrNoTable), errors.Is(err, ErrTableArgument), errors.Is(err, ErrDenied), needsUser(err):
	case err != nil:
		return nil, err
	case !strings.HasPrefix(member, string(t.home.conn.Name)+t.ID()):
		t = nil
	}
	c.shards.setOwner(member, t)
	return t, nil
}
