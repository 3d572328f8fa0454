package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
)

// A table exists once its descriptor is stored. A protected table first gets its root user
// in every shard. So that this can be rolled back, its creator notes in the home:
//
//	creating/ID   the descriptor, until it is published or its shards are deleted
//	creator       the ID that may still be published; a rollback deletes this key first
var (
	creationKeys = kv.Prefix([]byte("creating/"))
	creatorKey   = kv.Interval{Key: []byte("creator")}
	noDescriptor = kv.Compare{Interval: descriptorKey, Target: kv.TargetCreate}

	errUnfinishedTable = fmt.Errorf("%w: its creation is unfinished", ErrNoTable)
)

func (d *descriptor) creationKey() kv.Interval {
	return kv.Interval{Key: slices.Concat(creationKeys.Key, []byte(d.ID))}
}

func (d *descriptor) isCreator() []kv.Compare {
	return []kv.Compare{{Interval: creatorKey, Target: kv.TargetValue, Value: []byte(d.ID)}}
}

// TableOptions are the settings of [Client.CreateTable].
type TableOptions struct {
	TableLayout
	// RootPassword, if not empty, adds the user root and enables authentication on all
	// shards before the table becomes visible. The new Table then acts for root.
	RootPassword string
}

// CreateTable creates a table that belongs to the client's keyspace. It shares no keys or
// users with that keyspace. If the name is taken, the error wraps [ErrTableExists].
//
// If it is interrupted, repeat it with the same password, or roll it back with
// [Client.DeleteTable]. Any key that may create the table can do either.
func (c *Client) CreateTable(ctx context.Context, name string, o TableOptions) (*Table, error) {
	d := descriptor{descriptorFormat, strings.ToLower(rand.Text()[:12]), o.TableLayout}
	if d.Shards = cmp.Or(d.Shards, DefaultShards); d.RouteSeparator != "" {
		d.RouteDepth = cmp.Or(d.RouteDepth, 1)
	}
	home, err := c.tableHome(name)
	if err = cmp.Or(err, d.check()); err != nil {
		return nil, err
	}
	switch existing, err := openTable(ctx, name, home); {
	case err == nil:
		if err := existing.finishCreation(ctx, d.TableLayout, o.RootPassword); err != nil {
			return nil, err
		}
		return c.LoginTable(ctx, name, kv.Root, o.RootPassword)
	case needsUser(err):
		return nil, tableExists(name)
	case errors.Is(err, errUnfinishedTable):
		if err := abandonCreations(ctx, home, o.RootPassword); err != nil {
			return nil, err
		}
	case !errors.Is(err, ErrNoTable):
		return nil, err
	}
	if _, _, err := c.tableIndex().Put(ctx, kv.Put{Key: []byte(name)}); err != nil {
		return nil, err
	}
	t := newTable(name, home, d)
	if o.RootPassword != "" {
		if err := t.publishProtected(ctx, o.RootPassword); err != nil {
			return nil, err
		}
		return c.LoginTable(ctx, name, kv.Root, o.RootPassword)
	}
	if err := t.publish(ctx, nil); err != nil {
		return nil, err
	}
	return t, nil
}

func tableExists(name string) error {
	return tableError(ErrTableExists, "choose another name, or see `tagma table describe`", "table %q already exists", name)
}

// finishCreation protects the home of a table whose creator has stopped just before that.
func (t *Table) finishCreation(ctx context.Context, want TableLayout, password string) error {
	switch state, err := deletionOf(t.shards[0]).state(ctx); {
	case err != nil:
		return err
	case state >= shardLocked:
		return tableError(ErrTableExists, "finish that with `tagma table delete "+t.name+" --yes`", "table %q already exists, and its deletion is unfinished", t.name)
	case state != shardProtected || password == "" || t.Layout() != want:
		return tableExists(t.name)
	}
	if state, err := deletionOf(t.home).state(ctx); err != nil || state != shardOpen {
		return cmp.Or(err, tableExists(t.name))
	}
	if _, err := t.shards[0].As("").Login(ctx, kv.Root, password); err != nil {
		return cmp.Or(except(err, kv.CodeLoginFailed), tableExists(t.name))
	}
	secret, err := NewSecret(ctx, password)
	if err != nil {
		return err
	}
	return rulesOf(t.home).enable(ctx, secret)
}

// publish stores the descriptor, if there is none and the conditions hold.
func (t *Table) publish(ctx context.Context, conditions []kv.Compare, also ...kv.Op) error {
	raw, err := json.Marshal(t.layout)
	if err != nil {
		return err
	}
	return t.unlessExists(ctx, conditions, append(also, kv.Put{Key: descriptorKey.Key, Value: raw})...)
}

func (t *Table) unlessExists(ctx context.Context, conditions []kv.Compare, then ...kv.Op) error {
	reply, _, err := t.home.Txn(ctx, kv.Txn{Compares: append(conditions, noDescriptor), Then: then, Else: []kv.Op{kv.Range{Interval: descriptorKey}}})
	switch {
	case needsUser(err):
		return tableExists(t.name)
	case err != nil || reply.Succeeded:
		return err
	case reply.Replies[0].(kv.RangeReply).Count > 0:
		return tableExists(t.name)
	}
	return tableError(ErrTableExists, "see `tagma table ls`, and try again", "another client has created or deleted table %q at the same time", t.name)
}

// publishProtected protects the home last, because until the descriptor is published a
// concurrent creator may win it.
func (t *Table) publishProtected(ctx context.Context, password string) error {
	secret, err := NewSecret(ctx, password)
	if err != nil {
		return err
	}
	raw, err := json.Marshal(t.layout)
	if err != nil {
		return err
	}
	id, note := []byte(t.layout.ID), t.layout.creationKey()
	if err := t.unlessExists(ctx, nil, kv.Put{Key: note.Key, Value: raw}, kv.Put{Key: creatorKey.Key, Value: id}); err != nil {
		return err
	}
	if err = cmp.Or(eachShard(t.shards, func(_ int, c *Client) error { return rulesOf(c).enable(ctx, secret) })...); err == nil {
		err = t.publish(ctx, t.layout.isCreator(), kv.DeleteRange{Interval: note}, kv.DeleteRange{Interval: creatorKey})
	}
	if err != nil && !Unknown(err) {
		_ = abandonCreation(ctx, t.home, t.layout, password) // otherwise the next creation or deletion does it
	}
	if err != nil {
		return err
	}
	if err := rulesOf(t.home).enable(ctx, secret); err != nil {
		return &Error{Outcome: pbft.OutcomeUnknown, Err: err, Next: "repeat the creation with the same password",
			Cause: "the table exists, but its descriptor may not be protected yet (" + causeOf(err) + ")"}
	}
	return nil
}

// abandonCreations rolls back every creation that has not published its descriptor.
func abandonCreations(ctx context.Context, home *Client, password string) error {
	list := kv.Range{Interval: creationKeys}
	if found, _, err := home.Range(ctx, list); err != nil || found.Count == 0 {
		return err
	}
	reply, _, err := home.Txn(ctx, kv.Txn{Then: []kv.Op{list, kv.DeleteRange{Interval: creatorKey}}})
	if err != nil {
		return err
	}
	for _, note := range reply.Replies[0].(kv.RangeReply).KVs {
		if d, ok := decodeDescriptor(note.Value); ok {
			if err := abandonCreation(ctx, home, d, password); err != nil {
				return err
			}
		}
	}
	return nil
}

// abandonCreation deletes the shards of a descriptor that can no longer be published. They
// were never visible, so those that another password protects hold no keys, and are left.
func abandonCreation(ctx context.Context, home *Client, d descriptor, password string) error {
	err := cmp.Or(eachShard(d.clients(home), func(_ int, c *Client) error {
		status, _, err := execute[kv.AccessReply](ctx, c.As(""), kv.Access{Do: kv.AccessStatus})
		if err != nil || status.Rules == noRules {
			return err
		}
		if status.Enabled && password != "" {
			if _, err := c.As("").Login(ctx, kv.Root, password); err != nil {
				return except(err, kv.CodeLoginFailed)
			}
			c = c.As(kv.Root)
		}
		if _, err = c.Execute(ctx, kv.Drop{}); errors.Is(err, kv.CodeMalformed) {
			err = rulesOf(c).ensure(ctx, kv.Access{Do: kv.AccessDisable}, kv.Access{Do: kv.UserDelete, User: kv.Root})
		}
		if needsUser(err) {
			return nil
		}
		return err
	})...)
	if err == nil {
		note := kv.DeleteRange{Interval: d.creationKey()}
		_, _, err = home.Txn(ctx, kv.Txn{Compares: d.isCreator(), Then: []kv.Op{note, kv.DeleteRange{Interval: creatorKey}}, Else: []kv.Op{note}})
	}
	return err
}
