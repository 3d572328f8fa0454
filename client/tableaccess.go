package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/kv"
)

// A table's users and roles are copied to each shard and to its home. A shard that has split
// keeps its copy, which protects the pointer to its children. In the home, every
// role may read the descriptor and nothing else, so only root can replace it.

// alreadyApplied are the answers of a keyspace to a repeated change of its access rules.
var alreadyApplied = []kv.Code{kv.CodeUserExists, kv.CodeUserNotFound, kv.CodeRoleExists, kv.CodeRoleNotFound, kv.CodeRoleNotGranted, kv.CodeNotGranted}

// noRules is AccessReply.Rules of a keyspace that never had a user or a role.
const noRules = 1

func needsUser(err error) bool {
	return err != nil && except(err, kv.CodeNoUser, kv.CodeNotLoggedIn, kv.CodeDenied) == nil
}

// changeAccess changes the home last. Until the change is complete, whoever has started it
// can thus open the table as before, and repeat it.
func (t *Table) changeAccess(ctx context.Context, op kv.Access) error {
	change := func(c *Client) error { return rulesOf(c).change(ctx, op) }
	errs := shardWalk{table: t, leaf: change, pointer: func(c *Client, _ []error) error { return change(c) }}.all()
	applied := func(err error) bool { return err == nil || repeated(op, err) }
	if op.Do != kv.RoleGrant && op.Do != kv.RoleRevoke && !slices.ContainsFunc(errs, func(err error) bool { return !applied(err) }) {
		err := rulesOf(t.home).change(ctx, op)
		if op.Do == kv.RoleAdd && applied(err) {
			err = cmp.Or(rulesOf(t.home).ensure(ctx, kv.Access{Do: kv.RoleGrant, Role: op.Role, Permission: kv.Permission{Interval: descriptorKey, Read: true}}), err)
		}
		errs = append(errs, err)
	}
	if slices.Contains(errs, nil) || slices.ContainsFunc(errs, func(err error) bool { return !applied(err) }) && slices.ContainsFunc(errs, applied) {
		for i, err := range errs {
			if applied(err) {
				errs[i] = nil
			}
		}
	}
	return partialFailure(errs)
}

// listLogins asks every keyspace of the table, because a login or logout that was interrupted has reached only some.
func (t *Table) listLogins(send func(*Client) (kv.Result, error)) (kv.Result, error) {
	var mu sync.Mutex
	users := map[string]bool{}
	list := func(c *Client) error {
		reply, _, err := replyOf[kv.AccessReply](send(c))
		mu.Lock()
		defer mu.Unlock()
		for _, name := range reply.Names {
			users[name] = true
		}
		return err
	}
	errs := shardWalk{table: t, leaf: list, pointer: func(c *Client, _ []error) error { return list(c) }}.all()
	if err := cmp.Or(append(errs, list(t.home))...); err != nil {
		return kv.Result{}, err
	}
	return kv.Result{Reply: kv.AccessReply{Names: slices.Sorted(maps.Keys(users))}}, nil
}

// repeated reports whether a refusal means that a keyspace already has a change. For the
// other verbs, a missing user or role means that an earlier change is incomplete.
func repeated(op kv.Access, err error) bool {
	switch op.Do {
	case kv.UserAdd, kv.UserDelete, kv.UserRevoke, kv.RoleAdd, kv.RoleDelete, kv.RoleRevoke, kv.LogoutAll:
		return except(err, alreadyApplied...) == nil
	case kv.AccessEnable:
		return needsUser(err)
	}
	return false
}

// accessRules changes the users and roles of one keyspace of a table, in steps that can be repeated.
type accessRules struct{ c *Client }

func rulesOf(c *Client) accessRules { return accessRules{c} }

// change also undoes a change on a full disk, where an empty keyspace refuses all writes.
func (r accessRules) change(ctx context.Context, op kv.Access) error {
	_, err := r.c.Execute(ctx, op)
	absent := map[kv.Verb]kv.Code{kv.UserDelete: kv.CodeUserNotFound, kv.UserRevoke: kv.CodeUserNotFound, kv.RoleDelete: kv.CodeRoleNotFound, kv.RoleRevoke: kv.CodeRoleNotFound}
	if code, removes := absent[op.Do]; removes && lacksSpace(err) {
		if status, _, _ := execute[kv.AccessReply](ctx, r.c, kv.Access{Do: kv.AccessStatus}); status.Rules == noRules {
			return refusedBy(code)
		}
	}
	return err
}

// ensure applies changes in order, skipping those that are already in place.
func (r accessRules) ensure(ctx context.Context, ops ...kv.Access) error {
	for _, op := range ops {
		if _, err := r.c.Execute(ctx, op); except(err, alreadyApplied...) != nil {
			return err
		}
	}
	return nil
}

// rootUser returns the changes that give a new or existing user a secret and the root role.
func rootUser(name string, secret kv.Secret) []kv.Access {
	return []kv.Access{{Do: kv.UserAdd, User: name, Secret: secret}, {Do: kv.UserKey, User: name, Secret: secret}, {Do: kv.UserGrant, User: name, Role: kv.Root}}
}

func (r accessRules) enable(ctx context.Context, root kv.Secret) error {
	return r.ensure(ctx, append(rootUser(kv.Root, root), kv.Access{Do: kv.AccessEnable})...)
}
