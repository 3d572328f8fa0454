package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// DeleteTable deletes a table with its shards, history and users, and has the replicas
// return its disk space. Tables that are still open then fail with [ErrNoTable]. It also
// rolls back an interrupted creation. It fails with [ErrDeletionProtected] for a DynamoDB
// table that has deletion protection. It needs the admin right, and fails with kv.CodePermanent for a permanent table.
//
// It works at the quota and on a full disk. If it is interrupted, any key that may delete
// the table can repeat it.
func (c *Client) DeleteTable(ctx context.Context, name string) error {
	home, err := c.tableHome(name)
	if err != nil {
		return err
	}
	t, err := openTable(ctx, name, home)
	if errors.Is(err, errUnfinishedTable) {
		t = &Table{name: name, home: home}
	} else if err != nil {
		return err
	}
	return t.drop(ctx, 0, deletingLast(nil))
}

// Drop is [Client.DeleteTable] for this very table, which it knows by its ID. It returns nil
// if the table is gone, and spares a later one of the same name, so it is safe to repeat at any time.
// If that later table needs another login, Drop cannot tell which one it is, and fails.
//
// A restore brings a table back with its ID. Drop spares a table that was restored after
// [Client.Table] opened it, or during the call, and then fails with [ErrConflict].
// DeleteTable deletes whatever has the name.
func (t *Table) Drop(ctx context.Context) error { return t.dropWith(ctx, deletingLast(nil)) }

// DropTable is [Table.Drop], and deletes the shard of a key only after all other shards, if the table is one that grows.
func (ControlPlane) DropTable(ctx context.Context, t *Table, last []byte) error {
	return t.dropWith(ctx, deletingLast(last))
}

// RollBackCreation is [Client.DeleteTable] for a table whose creation is unfinished. If the table
// exists, it fails with [ErrConflict].
func (p ControlPlane) RollBackCreation(ctx context.Context, name string) error {
	home, err := p.Client.tableHome(name)
	if err != nil {
		return err
	}
	_, err = openTable(ctx, name, home)
	if err == nil {
		return tableError(ErrConflict, "repeat the deletion if you want to delete that table", "table %q was created or restored meanwhile, and so was not deleted", name)
	}
	if !errors.Is(err, errUnfinishedTable) {
		return err
	}
	return (&Table{name: name, home: home}).drop(ctx, 0, deletingLast(nil))
}

// shardDisposal is what a deletion does with a table's shards before it frees the name.
type shardDisposal func(context.Context, *Table) error

// deletingLast deletes the shards, and that of a key after all others. The key may be nil.
func deletingLast(key []byte) shardDisposal {
	return func(ctx context.Context, t *Table) error { return t.deleteShards(ctx, key) }
}

// dropWith is Drop with a choice of what becomes of the shards.
func (t *Table) dropWith(ctx context.Context, dispose shardDisposal) (err error) {
	opened := t.opened
	if opened == 0 {
		if opened, err = t.home.currentRevision(ctx); err != nil {
			return err
		}
	}
	if err := t.drop(ctx, opened, dispose); !errors.Is(err, errReplaced) {
		return err
	}
	stored, _, err := t.home.Get(ctx, descriptorKey.Key)
	if layout, _ := decodeDescriptor(stored.Value); err != nil || layout.ID != t.layout.ID {
		return err // a concurrent deletion has finished
	}
	return tableError(ErrConflict, "if you want to delete the restored table, open it again and repeat the deletion", "table %q was restored from a backup, and so was not deleted", t.name)
}

var errReplaced = errors.New("the table was deleted or restored since it was opened")

// checkNotReplaced fails with errReplaced if the table was deleted or restored since it was opened.
// Both compact the home's history. A restore also changes the revision of every shard, and closes the home
// before it replaces any. So a revision that was read before this check passed is not one of a restored shard.
func (t *Table) checkNotReplaced(ctx context.Context) error {
	if t.opened == 0 {
		return nil
	}
	_, _, err := t.home.Range(ctx, kv.Range{Interval: descriptorKey, Revision: t.opened, KeysOnly: true})
	if errors.Is(err, kv.CodeCompacted) {
		return errReplaced
	}
	return err
}

// drop deletes the table as it was at a revision of its home. With 0, it also deletes a restored one.
func (t *Table) drop(ctx context.Context, opened int64, dispose shardDisposal) error {
	// A later table writes its index entry after this one's descriptor is gone. So an entry
	// that was read before the descriptor is not that table's.
	index := t.home.Keyspace(strings.TrimSuffix(string(t.home.conn.Name), "/"+t.name+"/"))
	entries, err := indexEntries(ctx, index, t.name)
	if err != nil {
		return err
	}
	stored, _, err := t.home.Get(ctx, descriptorKey.Key)
	if err != nil {
		return err
	}
	layout, published := decodeDescriptor(stored.Value)
	obeysProtection := published && !t.raw
	if layout.ID != t.layout.ID {
		return nil
	} else if published {
		t = uncachedTable(t.name, t.home, layout)
		t.opened = opened
	}
	if err := t.checkNotReplaced(ctx); err != nil {
		return err
	}
	if err := t.home.ControlPlane().RequireErase(ctx); err != nil {
		return err
	}
	if obeysProtection {
		if err := t.checkProtection(ctx); err != nil {
			return err
		}
	}
	if len(entries) > 0 { // a key that may not write the index must fail before it has deleted anything
		if _, _, err := index.Delete(ctx, kv.DeleteRange{Interval: kv.Interval{Key: []byte("/")}}); err != nil { // no table has this name
			return err
		}
	}
	if err := t.destroy(ctx, stored, index, entries, dispose); err != nil {
		next := "repeat the deletion"
		if lacksSpace(err) {
			next = "free disk space or raise the quota, and repeat the deletion"
		}
		return &Error{Outcome: OutcomeUnknown, Err: err, Cause: "the table may be partly deleted (" + causeOf(err) + ")", Next: next}
	}
	return nil
}

func causeOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Cause
	}
	return err.Error()
}

// destroy deletes the descriptor last, because it is all that a repetition needs. Its
// conditions spare a table that was created after a concurrent deletion.
func (t *Table) destroy(ctx context.Context, stored kv.KV, index *Client, entries []kv.KV,
	dispose shardDisposal) error {
	sameTable := kv.Compare{Interval: descriptorKey, Target: kv.TargetCreate, Number: stored.Create}
	if err := abandonCreations(ctx, t.home, "", sameTable); err != nil {
		return err
	}
	if err := dispose(ctx, t); err != nil {
		return err
	}
	for _, entry := range entries {
		if err := deleteEntry(ctx, index, entry); err != nil {
			return err
		}
	}
	for range homeAttempts {
		if err := t.deleteHome(ctx); err != errHomeChanged {
			return err
		}
	}
	return errHomeChanged
}

// deleteShards deletes a shard that has split after its descendants, whose names only it has.
// A shard that splits meanwhile refuses the deletion, and names its children.
func (t *Table) deleteShards(ctx context.Context, last []byte) error {
	if t.tree == nil { // its creation is unfinished
		return nil
	}
	walk := shardWalk{table: t, mode: asKeyspace,
		leaf: func(c *Client) error { return whileDisksAreFull(ctx, func() error { return deletionOf(c).run(ctx) }) },
		pointer: func(c *Client, below []error) error {
			if err := cmp.Or(below...); err != nil {
				return err
			}
			return except(deletionOf(c).drop(ctx), kv.CodeNoShard) // a concurrent deletion is ahead
		},
	}
	if last != nil && t.layout.grows() {
		walk.last = new(t.tree.Load().table.Locate(last))
	}
	return cmp.Or(walk.all()...)
}

// homeAttempts is how often a deletion starts its last step, which any write to the home fails.
const homeAttempts = 3

var errHomeChanged = errors.New("another client keeps writing beside its descriptor")

// deleteHome deletes the descriptor with its keyspace, unless it is gone or another table's.
func (t *Table) deleteHome(ctx context.Context) error {
	found, revision, err := t.home.Range(ctx, kv.Range{Interval: descriptorKey})
	if err != nil {
		return err
	}
	var current kv.KV
	if len(found.KVs) > 0 {
		current = found.KVs[0]
	}
	if d, _ := decodeDescriptor(current.Value); d.ID != t.layout.ID {
		return nil
	} else if err := t.checkNotReplaced(ctx); err != nil {
		return err
	}
	reply, _, err := execute[kv.TxnReply](ctx, t.home, kv.Drop{Revision: revision})
	if err == nil && !reply.Succeeded {
		return errHomeChanged
	}
	return err
}

// spaceWait is how long a deletion waits for the disk space that it has freed.
const spaceWait = 30 * time.Second

func whileDisksAreFull(ctx context.Context, do func() error) (err error) {
	end := time.Now().Add(spaceWait)
	for range async.Attempts(ctx, 25*tick, spaceWait/8) {
		if err = do(); !lacksSpace(err) || errors.Is(err, ErrQuota) || time.Now().After(end) {
			break
		}
	}
	return err
}

// shardDeletion inspects and advances the deletion of one shard, as the client's user.
type shardDeletion struct{ c *Client }

func deletionOf(c *Client) shardDeletion { return shardDeletion{c} }

// shardState is how far the deletion of a shard has come.
type shardState uint8

const (
	shardOpen      shardState = iota // authentication is disabled
	shardProtected                   // it is enabled
	shardLocked                      // only a deleter can log in
	shardDeleted                     // nobody can
)

// A deletion before protocol version 3 could only lock a shard, and has recorded the state in the salt of the user root.
var (
	lockedSalt  = [16]byte([]byte("table is locked."))
	deletedSalt = [16]byte([]byte("table is deleted"))
)

// formerDeleter is the user for whose key alone the first release with tables locked shards.
const formerDeleter = "table:deleter"

func (d shardDeletion) state(ctx context.Context) (shardState, error) {
	c := d.c.As("")
	status, _, err := execute[kv.AccessReply](ctx, c, kv.Access{Do: kv.AccessStatus})
	switch {
	case err != nil || !status.Enabled:
		return shardOpen, err
	case status.Dropped():
		return shardDeleted, nil
	}
	root, _, err := execute[kv.AccessReply](ctx, c, kv.Access{Do: kv.LoginSalt, User: kv.Root})
	switch root.Salt {
	case lockedSalt:
		return shardLocked, nil
	case deletedSalt:
		return shardDeleted, nil
	}
	return shardProtected, except(err, kv.CodeLoginFailed, kv.CodeAccessDisabled)
}

// run continues from whatever state the shard is in.
func (d shardDeletion) run(ctx context.Context) error {
	state, err := d.state(ctx)
	if err != nil || state == shardDeleted {
		return err
	}
	if err = d.runFrom(ctx, state); !needsUser(err) {
		return err
	}
	if now, failed := d.state(ctx); failed != nil {
		return failed
	} else if now != state && now >= shardLocked { // a concurrent deletion is ahead
		return d.run(ctx)
	}
	if _, absent := d.c.As("").Execute(ctx, kv.Access{Do: kv.LoginSalt, User: formerDeleter}); absent != nil {
		return cmp.Or(except(absent, kv.CodeLoginFailed), err)
	}
	// If that was another key, the shard stays locked, and must not keep the table alive.
	return except(deletionOf(d.c.As(formerDeleter)).runFrom(ctx, state), kv.CodeNotLoggedIn)
}

func (d shardDeletion) runFrom(ctx context.Context, state shardState) (err error) {
	if state == shardLocked {
		if d.c, err = d.loginAsDeleter(ctx); err != nil {
			return err
		}
	}
	return d.drop(ctx)
}

// deleterKey is root's key in a locked shard. It is no secret, so that any client can finish
// the deletion. It keeps out programs that have the table open, and guards no data.
func (d shardDeletion) deleterKey() ed25519.PrivateKey {
	seed := sha256.Sum256(append([]byte("tagma table deleter\x00"), d.c.conn.Name...))
	return ed25519.NewKeyFromSeed(seed[:])
}

func (d shardDeletion) loginAsDeleter(ctx context.Context) (*Client, error) {
	return credential{user: kv.Root, key: d.deleterKey()}.logInOnce(ctx, d.c)
}
