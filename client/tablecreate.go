package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/kv"
)

// A table exists once its descriptor is stored. Before that, its shards get their headers if it
// grows, and their root user if it is protected. So that this can be rolled back, its creator
// notes in the home:
//
//	creating/ID   the descriptor, until it is published or its shards are deleted
//	creator       the ID of the last creation; a rollback deletes this key first, and so stops all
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
	// A keyspace that has authentication requires it; see [ErrOpenTable].
	RootPassword string
	// Fixed makes a table whose shards never split, for programs that rely on their number.
	Fixed bool
}

// CreateTable creates a table that belongs to the client's keyspace. It shares no keys or
// users with that keyspace. If the name is taken, the error wraps [ErrTableExists].
//
// Unless the layout gives a number, a table that grows starts with one shard for each group,
// at most [DefaultShards], or with fewer if they load the nodes as evenly. A fixed table has DefaultShards.
//
// It needs the write right without a prefix, or admin for a RootPassword, which a permanent keyspace refuses.
// If it is interrupted, repeat it with the same password, or roll it back with [Client.DeleteTable], which needs admin.
func (c *Client) CreateTable(ctx context.Context, name string, o TableOptions) (*Table, error) {
	return c.createTable(ctx, name, o, growingFormat)
}

// createTable makes a table of the given format, unless the options ask for a fixed one.
func (c *Client) createTable(ctx context.Context, name string, o TableOptions, format int) (*Table, error) {
	d := descriptor{fixedFormat, newTableID(), o.TableLayout}
	if d.Shards = cmp.Or(d.Shards, DefaultShards); d.RouteSeparator != "" {
		d.RouteDepth = cmp.Or(d.RouteDepth, 1)
	}
	home, err := c.tableHome(name)
	if err = cmp.Or(err, d.check()); err != nil {
		return nil, err
	}
	existing, opening := openTable(ctx, name, home)
	switch err := opening; {
	case err == nil:
		if err := existing.finishCreation(ctx, d.TableLayout, o); err != nil {
			return nil, err
		}
		return c.LoginTable(ctx, name, kv.Root, o.RootPassword)
	case needsUser(err):
		return nil, tableExists(name)
	case !errors.Is(err, ErrNoTable):
		return nil, err
	case o.RootPassword == "":
		if err := refuseOpenCreation(ctx, c, name); err != nil {
			return nil, err
		}
	}
	if err := prepareCreation(ctx, home, o, errors.Is(opening, errUnfinishedTable)); err != nil {
		return nil, err
	}
	if !o.Fixed {
		d.Format = format
	}
	if !o.Fixed && o.Shards == 0 {
		groups, all := home.conn.Router.Owners(ctx, string(home.conn.Name), DefaultShards)
		d.chooseShards(string(home.conn.Name), groups, all)
	}
	if _, _, err := c.tableIndex().Put(ctx, kv.Put{Key: catalog.IndexKey(name, d.ordered())}); err != nil {
		return nil, err
	}
	t := newTable(name, home, d)
	switch {
	case o.RootPassword != "":
		if err := t.publishProtected(ctx, o.RootPassword); err != nil {
			return nil, err
		}
		return c.LoginTable(ctx, name, kv.Root, o.RootPassword)
	case d.grows():
		err = t.publishGrowing(ctx)
	default:
		err = t.publish(ctx, nil)
	}
	if err != nil {
		return nil, err
	}
	if errors.Is(opening, errUnfinishedTable) {
		_ = abandonIfAllowed(ctx, home, "") // otherwise the table's deletion does it
	}
	return t, nil
}

// prepareCreation precedes the first write of a creation. unfinished says that an earlier one has left its note.
func prepareCreation(ctx context.Context, home *Client, o TableOptions, unfinished bool) error {
	protected := o.RootPassword != ""
	if protected {
		if err := home.ControlPlane().RequireErase(ctx); err != nil { // a permanent keyspace cannot enable authentication
			return err
		}
	}
	if unfinished && (protected || o.Fixed) {
		return abandonIfAllowed(ctx, home, o.RootPassword)
	}
	return nil
}

// abandonIfAllowed is abandonCreations for a creator. Without admin, or in a permanent
// keyspace, it leaves the earlier shards, which hold no keys and are never published.
func abandonIfAllowed(ctx context.Context, home *Client, password string) error {
	switch err := home.ControlPlane().RequireErase(ctx); {
	case mayNotErase(err):
		return nil
	case err != nil:
		return err
	}
	return abandonCreations(ctx, home, password)
}

func tableExists(name string) error {
	return tableError(ErrTableExists, "choose another name, or see `tagma table describe`", "table %q already exists", name)
}

// finishCreation protects the home of a table whose creator has stopped just before that.
func (t *Table) finishCreation(ctx context.Context, want TableLayout, o TableOptions) error {
	if o.Shards == 0 && t.Grows() {
		want.Shards = t.layout.Shards
	}
	first, password := t.home.Keyspace(t.tree.Load().roots[0].keyspace), o.RootPassword
	switch state, err := deletionOf(first).state(ctx); {
	case errors.Is(err, kv.CodeSplit):
		return tableExists(t.name)
	case err != nil:
		return err
	case state >= shardLocked:
		finish := catalog.Command("delete", string(t.home.conn.Name), "--yes")
		return tableError(ErrTableExists, "finish that with `"+finish+"`", "table %q already exists, and its deletion is unfinished", t.name) //quoted: by Command
	case state != shardProtected || password == "" || t.Layout() != want:
		return tableExists(t.name)
	}
	if state, err := deletionOf(t.home).state(ctx); err != nil || state != shardOpen {
		return cmp.Or(err, tableExists(t.name))
	}
	if _, err := first.asRoot(ctx, password); err != nil {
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
	_, err = t.unlessExists(ctx, conditions, append(also, kv.Put{Key: descriptorKey.Key, Value: raw})...)
	return err
}

func (t *Table) unlessExists(ctx context.Context, conditions []kv.Compare, then ...kv.Op) (kv.TxnReply, error) {
	reply, _, err := t.home.Txn(ctx, kv.Txn{Compares: append(conditions, noDescriptor), Then: then, Else: []kv.Op{kv.Range{Interval: descriptorKey}}})
	switch {
	case needsUser(err):
		return reply, tableExists(t.name)
	case err != nil || reply.Succeeded:
		return reply, err
	case reply.Replies[0].(kv.RangeReply).Count > 0:
		return reply, tableExists(t.name)
	}
	return reply, tableError(ErrTableExists, "see `tagma table ls`, and try again", "another client has created or deleted table %q at the same time", t.name)
}

// noteCreation returns the condition that no rollback has begun since.
func (t *Table) noteCreation(ctx context.Context) (undisturbed []kv.Compare, _ error) {
	raw, err := json.Marshal(t.layout)
	if err != nil {
		return nil, err
	}
	reply, err := t.unlessExists(ctx, nil, kv.Put{Key: t.layout.creationKey().Key, Value: raw}, kv.Put{Key: creatorKey.Key, Value: []byte(t.layout.ID)}, kv.Range{Interval: creatorKey})
	if err != nil {
		return nil, err
	}
	return []kv.Compare{{Interval: creatorKey, Target: kv.TargetCreate, Number: reply.Replies[2].(kv.RangeReply).KVs[0].Create}}, nil
}

// publishNoted ends a noted creation, whose shards were prepared with the error err.
func (t *Table) publishNoted(ctx context.Context, err error, conditions []kv.Compare, password string) error {
	if err == nil {
		err = t.publish(ctx, conditions, kv.DeleteRange{Interval: t.layout.creationKey()}, kv.DeleteRange{Interval: creatorKey})
	}
	if err != nil && !Unknown(err) {
		_ = abandonCreation(ctx, t.home, t.layout, password) // otherwise the next creation or deletion does it
	}
	return err
}

// publishGrowing does not stop concurrent creations, so that one of them succeeds, and the
// others find its table.
func (t *Table) publishGrowing(ctx context.Context) error {
	undisturbed, err := t.noteCreation(ctx)
	if err != nil {
		return err
	}
	return t.publishNoted(ctx, t.initRoots(ctx), undisturbed, "")
}

// publishProtected protects the home last, because until the descriptor is published a
// concurrent creator may win it.
func (t *Table) publishProtected(ctx context.Context, password string) error {
	secret, err := NewSecret(ctx, password)
	if err != nil {
		return err
	}
	if _, err := t.noteCreation(ctx); err != nil {
		return err
	}
	if t.Grows() {
		err = t.initRoots(ctx)
	}
	if err == nil {
		err = cmp.Or(shardWalk{table: t, mode: asKeyspace, leaf: func(c *Client) error { return rulesOf(c).enable(ctx, secret) }}.all()...)
	}
	if err := t.publishNoted(ctx, err, t.layout.isCreator(), password); err != nil {
		return err
	}
	if err := rulesOf(t.home).enable(ctx, secret); err != nil {
		return &Error{Outcome: OutcomeUnknown, Err: err, Next: "repeat the creation with the same password",
			Cause: "the table exists, but its descriptor may not be protected yet (" + causeOf(err) + ")"}
	}
	return nil
}

// abandonCreations rolls back every creation that has not published its descriptor, if the conditions hold.
func abandonCreations(ctx context.Context, home *Client, password string, conditions ...kv.Compare) error {
	list := kv.Range{Interval: creationKeys}
	if found, _, err := home.Range(ctx, list); err != nil || found.Count == 0 {
		return err
	}
	reply, _, err := home.Txn(ctx, kv.Txn{Compares: conditions, Then: []kv.Op{list, kv.DeleteRange{Interval: creatorKey}}})
	if err != nil || !reply.Succeeded {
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
	err := cmp.Or(shardWalk{table: uncachedTable("", home, d), mode: asKeyspace, leaf: func(c *Client) error {
		status, _, err := execute[kv.AccessReply](ctx, c.As(""), kv.Access{Do: kv.AccessStatus})
		if err != nil {
			return err
		}
		if status.Rules == noRules {
			if header, err := c.shardHeader(ctx); len(header) == 0 {
				return err
			}
		}
		if status.Enabled && password != "" {
			if c, err = c.asRoot(ctx, password); err != nil {
				return except(err, kv.CodeLoginFailed)
			}
		}
		_, err = c.Execute(ctx, kv.Drop{})
		if needsUser(err) {
			return nil
		}
		return err
	}}.all()...)
	if err == nil {
		note := kv.DeleteRange{Interval: d.creationKey()}
		_, _, err = home.Txn(ctx, kv.Txn{Compares: d.isCreator(), Then: []kv.Op{note, kv.DeleteRange{Interval: creatorKey}}, Else: []kv.Op{note}})
	}
	return err
}
