package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// A table's users and roles are copied to each shard and to its home. In the home, every
// role may read the descriptor and nothing else, so only root can replace it.

// alreadyApplied are the answers of a keyspace to a repeated change of its access rules.
var alreadyApplied = []kv.Code{kv.CodeUserExists, kv.CodeUserNotFound, kv.CodeRoleExists, kv.CodeRoleNotFound, kv.CodeRoleNotGranted, kv.CodeNotGranted}

// deleter is the only user who can still use the shards of a deleted table.
const deleter = "table:deleter"

func needsUser(err error) bool {
	return err != nil && except(err, kv.CodeNoUser, kv.CodeNotLoggedIn, kv.CodeDenied) == nil
}

// LoginTable is [Client.Login] for all shards of a table. The result acts for the user.
func (c *Client) LoginTable(ctx context.Context, name, user, password string) (*Table, error) {
	home, err := c.As("").tableHome(name)
	if err != nil {
		return nil, err
	}
	_, refused := home.Login(ctx, user, password)
	t, err := openTable(ctx, name, home.As(user))
	if errors.Is(err, ErrNoTable) {
		return nil, err
	} else if err = cmp.Or(refused, err); err != nil {
		return nil, err
	}
	if err := cmp.Or(eachShard(t.shards, func(_ int, c *Client) error {
		_, err := c.As("").Login(ctx, user, password)
		return err
	})...); err != nil {
		return nil, err
	}
	return t, nil
}

func (t *Table) changeAccess(ctx context.Context, op kv.Access) error {
	all := t.shards
	if op.Do != kv.RoleGrant && op.Do != kv.RoleRevoke {
		all = append(slices.Clip(all), t.home)
	}
	errs := eachShard(all, func(_ int, c *Client) error {
		_, err := c.Execute(ctx, op)
		if c == t.home && op.Do == kv.RoleAdd && except(err, kv.CodeRoleExists) == nil {
			grant := kv.Access{Do: kv.RoleGrant, Role: op.Role, Permission: kv.Permission{Interval: descriptorKey, Read: true}}
			return cmp.Or(c.ensureAccess(ctx, grant), err)
		}
		return err
	})
	// For the other verbs, a missing user or role means that an earlier change is incomplete.
	repeatable := slices.Contains([]kv.Verb{kv.UserAdd, kv.UserDelete, kv.UserRevoke, kv.RoleAdd, kv.RoleDelete, kv.RoleRevoke}, op.Do)
	if repeatable && slices.Contains(errs, nil) {
		for i, err := range errs {
			errs[i] = except(err, alreadyApplied...)
		}
	}
	return partialFailure(errs)
}

// ensureAccess applies changes in order, skipping those that are already in place.
func (c *Client) ensureAccess(ctx context.Context, ops ...kv.Access) error {
	for _, op := range ops {
		if _, err := c.Execute(ctx, op); except(err, alreadyApplied...) != nil {
			return err
		}
	}
	return nil
}

// rootUser returns the changes that give a new or existing user a secret and the root role.
func rootUser(name string, secret kv.Secret) []kv.Access {
	return []kv.Access{{Do: kv.UserAdd, User: name, Secret: secret}, {Do: kv.UserKey, User: name, Secret: secret}, {Do: kv.UserGrant, User: name, Role: kv.Root}}
}

func (c *Client) enableAccess(ctx context.Context, root kv.Secret) error {
	return c.ensureAccess(ctx, append(rootUser(kv.Root, root), kv.Access{Do: kv.AccessEnable})...)
}

// publishProtected protects the home last, because until the descriptor is published a
// concurrent creator may win it.
func (t *Table) publishProtected(ctx context.Context, password string) error {
	secret, err := NewSecret(ctx, password)
	if err != nil {
		return err
	}
	if err := cmp.Or(eachShard(t.shards, func(_ int, c *Client) error { return c.enableAccess(ctx, secret) })...); err != nil {
		return err
	}
	if err := t.publish(ctx); err != nil {
		return err
	}
	return t.home.enableAccess(ctx, secret)
}

// lockAndEmpty shuts everyone out of a shard, then deletes its keys and history. It can be repeated.
func (c *Client) lockAndEmpty(ctx context.Context) error {
	if err := c.ensureAccess(ctx, rootUser(deleter, kv.Secret{Key: c.signer.Public()})...); err != nil && !needsUser(err) {
		return err
	}
	c = c.As(deleter)
	var nobody kv.Secret
	if _, err := rand.Read(nobody.Key[:]); err != nil {
		return err
	}
	if err := c.enableAccess(ctx, nobody); err != nil {
		return err
	}
	if err := c.deleteUsersAndRoles(ctx, kv.Root, deleter); err != nil {
		return err
	}
	if _, _, err := c.Delete(ctx, kv.DeleteRange{Interval: allKeys}); err != nil {
		return err
	}
	// Compaction keeps the newest revision's events, which must not be those of all keys.
	for _, op := range []kv.Op{kv.Put{Key: allKeys.Key}, kv.DeleteRange{Interval: kv.Interval{Key: allKeys.Key}}} {
		if _, err := c.Execute(ctx, op); err != nil && !errors.Is(err, ErrNoSpace) {
			return err
		}
	}
	return c.compactAllBut(ctx, 0)
}

func (c *Client) clearAccess(ctx context.Context) error {
	if err := c.ensureAccess(ctx, kv.Access{Do: kv.AccessDisable}); err != nil {
		return err
	}
	return c.deleteUsersAndRoles(ctx)
}

func (c *Client) deleteUsersAndRoles(ctx context.Context, keep ...string) error {
	users, _, err := execute[kv.AccessReply](ctx, c, kv.Access{Do: kv.UserList})
	if err != nil {
		return err
	}
	roles, _, err := execute[kv.AccessReply](ctx, c, kv.Access{Do: kv.RoleList})
	if err != nil {
		return err
	}
	var ops []kv.Access
	for _, name := range users.Names {
		ops = append(ops, kv.Access{Do: kv.UserDelete, User: name})
	}
	for _, name := range roles.Names {
		ops = append(ops, kv.Access{Do: kv.RoleDelete, Role: name})
	}
	return c.ensureAccess(ctx, slices.DeleteFunc(ops, func(op kv.Access) bool { return slices.Contains(keep, cmp.Or(op.User, op.Role)) })...)
}
