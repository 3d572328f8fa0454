package cli

import (
	"context"
	"errors"
	"iter"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/kv"
)

// store is a keyspace or a table.
type store interface {
	Get(ctx context.Context, key []byte) (kv.KV, bool, error)
	Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error)
	Limits(ctx context.Context) (kv.Limits, error)
	Pages(ctx context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error
	Part(op kv.Txn) client.Part
	ExecuteAll(ctx context.Context, op kv.Op, received func(bytes int) error) (kv.Result, error)
}

// addTableFlags adds --table to the commands that use openStore, and --raw to those that read or write keys.
func (a *app) addTableFlags(root *cobra.Command) {
	add := func(cmd *cobra.Command) {
		cmd.Flags().Var(&a.table, "table", "`name` of a table to use instead of the keyspace itself")
	}
	addRaw := func(cmd *cobra.Command) {
		cmd.Flags().BoolVar(&a.raw, "raw", false, "in a DynamoDB table, use the stored rows instead of items, for a repair; writes then bypass its indexes")
	}
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "put", "get", "del", "txn", "watch", "history", "load", "dump", "bench":
			add(cmd)
			addRaw(cmd)
		case "restore":
			addRaw(cmd)
		case "revert", "compaction", "defrag":
			add(cmd)
		case "auth", "user", "role":
			for _, sub := range cmd.Commands() {
				if sub.Name() != "audit" {
					add(sub)
				}
			}
		}
	}
}

// tableFlag refuses an empty name: `del --table "$UNSET"` must not delete the keyspace's keys.
type tableFlag string

func (t *tableFlag) String() string { return string(*t) }
func (*tableFlag) Type() string     { return "string" }

func (t *tableFlag) Set(name string) error {
	if *t = tableFlag(name); name == "" {
		return usage("name a table, or omit --table", "the table's name is empty")
	}
	return nil
}

func (a *app) openStore(ctx context.Context, c *client.Client) (store, error) {
	s, err := openStore(ctx, c, string(a.table), a.raw)
	return s, a.suggestKeyspace(ctx, err, string(a.table))
}

// openStore returns a table of c's keyspace or, without a name, that keyspace.
func openStore(ctx context.Context, c *client.Client, table string, raw bool) (store, error) {
	if table == "" {
		return c, nil
	}
	t, err := c.Table(ctx, table)
	if err == nil && raw {
		t = t.Raw()
	}
	return t, err
}

// leaseHolder returns the client of the keyspace or shard that holds a key and its lease.
func leaseHolder(s store, key []byte) (*client.Client, error) {
	if t, ok := s.(*client.Table); ok {
		return t.Route(kv.Key(key))
	}
	return s.(*client.Client), nil
}

// withStore is with for commands that take --table.
func (a *app) withStore(ctx context.Context, use func(*client.Client, store) error) error {
	return a.with(func(c *client.Client) error {
		s, err := a.openStore(ctx, c)
		if err != nil {
			return err
		}
		return use(c, s)
	})
}

// withStoreOrItems is withStore for the commands that also work on DynamoDB's tables. Those are in a keyspace
// that is easy to forget, and only a gateway creates them. hasItems says that no other table will do.
func (a *app) withStoreOrItems(ctx context.Context, hasItems bool, use func(*client.Client, store) error) error {
	return a.with(func(c *client.Client) error {
		s, err := openStore(ctx, c, string(a.table), a.raw)
		if err == nil {
			return use(c, s)
		}
		wantsItems := hasItems || a.keyspace == dynamo.DefaultKeyspace
		if wantsItems && errors.Is(err, client.ErrNoTable) {
			cause, _ := advice.Split(err)
			err = advice.Wrap(err, "see `tagma table ls --long`, or create it through a gateway, as with `aws dynamodb create-table`", "%s", cause)
		}
		return a.suggestKeyspace(ctx, err, string(a.table))
	})
}

// access reads or changes the access rules of the keyspace or table.
func (a *app) access(ctx context.Context, c *client.Client, op kv.Access) (kv.Result, error) {
	s, err := a.openStore(ctx, c)
	if err != nil {
		return kv.Result{}, err
	}
	return s.ExecuteAll(ctx, op, nil)
}

func (a *app) login(ctx context.Context, c *client.Client, user, password string) (err error) {
	if a.table == "" {
		_, err = c.Login(ctx, user, password)
	} else {
		_, err = c.LoginTable(ctx, string(a.table), user, password)
	}
	return err
}

// watchStore watches s if it is a table, and otherwise c, whose revisions have no cursor.
func watchStore(ctx context.Context, c *client.Client, s store, keys kv.Interval, o client.TableWatchOptions) iter.Seq2[client.TableRevision, error] {
	if t, ok := s.(*client.Table); ok {
		return t.Watch(ctx, keys, o)
	}
	watch := c.Watch
	if o.Progress {
		watch = c.WatchWithProgress
	}
	return func(yield func(client.TableRevision, error) bool) {
		for r, err := range watch(ctx, keys, o.WatchOptions) {
			if !yield(client.TableRevision{Revision: r}, err) {
				return
			}
		}
	}
}

// loginLifetime returns a phrase such as " for 8h", or nothing unless logins are known to expire.
func loginLifetime(ctx context.Context, c *client.Client) string {
	result, _ := c.As("").Execute(ctx, kv.Access{Do: kv.AccessStatus}) // the login has succeeded either way
	status, _ := result.Reply.(kv.AccessReply)
	policy := directory.PolicyExtension{Logins: status.LoginPolicy()}
	if policy.Logins.TTLMillis == 0 {
		return ""
	}
	return " for " + policy.LoginTTL().Value
}
