package mix

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// access tracks client keys and users. Each turn of their entries ends the last one and adds the next.
type access struct {
	client, user           string
	clients, users, logins model.Rights
	recorded               atomic.Pointer[kv.SingleUseLogin] // the last that recordLogins has used
}

func (t *turn) createAccess(ctx context.Context) (err error) {
	if t.access.client, err = t.addClient(ctx, "key"); err != nil {
		return err
	}
	if !t.has(entryUsers) && !t.has(apps.Etcd) && !t.has(entryLoginTTL) && !t.has(entryReplay) {
		return nil
	}
	if err := t.apps.CreateVault(ctx); err != nil {
		return err
	}
	return t.addUser(ctx)
}

// addClient returns the new key's name, which is also its directory in that of the run.
func (t *turn) addClient(ctx context.Context, prefix string, flags ...string) (name string, _ error) {
	err := t.Patience.Require(ctx, model.Bystanders, "adding a client", func() error {
		name = t.unique(prefix)
		return t.tagma(ctx, append([]string{"client", "add", "--out", name}, flags...)...).err()
	})
	return name, err
}

func (t *turn) listClients(ctx context.Context) (names []string, _ error) {
	l, err := query[struct{ Clients []struct{ Name string } }](ctx, t, "client", "ls")
	for _, c := range l.Clients {
		names = append(names, c.Name)
	}
	return names, err
}

func (t *turn) changeClients(ctx context.Context) error {
	listed := func() (string, error) {
		names, err := t.listClients(ctx)
		return presence(slices.Contains(names, t.access.client)), err
	}
	err := t.change(ctx, t.access.client, "", listed, "client", "revoke", t.access.client)
	if err == nil {
		t.access.clients.Revoke(t.access.client)
		err = t.tryKey(ctx, t.access.client)
	}
	t.access.client = t.unique("key")
	t.site.facts.Write(t.access.client, "")(model.Done)
	return errors.Join(err, t.change(ctx, t.access.client, present, listed, "client", "add", "--out", t.access.client))
}

// tryKey tries to write with a revoked key, which is given the genesis of the present cluster.
func (t *turn) tryKey(ctx context.Context, name string) error {
	key, noKey := client.ReadKey(t.path(name, client.KeyFile))
	genesis, err := client.ReadGenesis(t.path(t.site.dir, "client", client.GenesisFile))
	if err = cmp.Or(noKey, err); err != nil {
		return err
	}
	c, err := client.Open(client.Options{Genesis: genesis, Key: key, Keyspace: t.bystander(), Timeout: 2 * time.Second})
	if err != nil {
		return err
	}
	defer c.Close()
	called := model.Now()
	if _, _, err := c.Put(ctx, kv.Put{Key: []byte("forbidden")}); err != nil {
		return nil
	}
	return t.access.clients.CheckUse(name, called, "a revoked key writes")
}

func (t *turn) auditClients(ctx context.Context) error {
	called := model.Now()
	names, err := t.listClients(ctx)
	for _, name := range names {
		if listed := t.access.clients.CheckUse(name, called, "a revoked client is registered"); listed != nil {
			return errors.Join(t.tryKey(ctx, name), listed)
		}
	}
	return err
}

// addUser adds a user, and logs in as that user.
func (t *turn) addUser(ctx context.Context) error {
	t.access.user = t.unique("user")
	return t.logInNewUser(ctx, t.access.user)
}

func (t *turn) logInNewUser(ctx context.Context, user string) error {
	return t.apps.Vault.WithKeyspace(ctx, func(c *client.Client) error {
		_, err := c.Execute(ctx, kv.Access{Do: kv.UserAdd, User: user, Secret: t.apps.Secret})
		if err == nil {
			_, err = t.apps.Vault.Keyspace().Login(ctx, user, apps.Password)
		}
		return err
	})
}

func (t *turn) listUsers(ctx context.Context) (names []string, _ error) {
	err := t.apps.Vault.WithKeyspace(ctx, func(c *client.Client) error {
		result, err := c.Execute(ctx, kv.Access{Do: kv.UserList})
		reply, _ := result.Reply.(kv.AccessReply)
		names = reply.Names
		return err
	})
	return names, err
}

func (t *turn) changeUsers(ctx context.Context) error {
	name, began := t.access.user, model.Now()
	if err := t.tagma(ctx, "user", "login", kv.Root, "--keyspace", t.apps.Vault.Name, "--dir", appDir).err(); err != nil {
		return err
	}
	err := t.change(ctx, name, "", func() (string, error) {
		names, err := t.listUsers(ctx)
		if t.apps.Vault.Ledger.RolledBack(began) {
			err = errors.New("a restore has listed its changes of users already")
		}
		return presence(slices.Contains(names, name)), err
	}, "user", "delete", name, "--keyspace", t.apps.Vault.Name, "--user", kv.Root, "--dir", appDir)
	if err == nil {
		t.access.users.Revoke(name)
		t.access.logins.Revoke(name)
	}
	return errors.Join(err, t.addUser(ctx))
}

func (t *turn) auditUsers(ctx context.Context) error {
	if t.apps.Vault == nil {
		return nil
	}
	called := model.Now()
	names, err := t.listUsers(ctx)
	for _, name := range names {
		err = errors.Join(err, t.access.users.CheckUse(name, called, "a deleted user is back, and the operator was not told"))
		if _, refused := t.apps.Vault.Keyspace().As(name).Execute(ctx, kv.Access{Do: kv.UserGet, User: name}); refused == nil {
			err = errors.Join(err, t.access.logins.CheckUse(name, called, "an ended login works"))
		}
	}
	return errors.Join(err, t.replayRecorded(ctx), t.tryWithoutSecret(ctx))
}

// tryWithoutSecret acts for root as a copy of the applications' key would.
func (t *turn) tryWithoutSecret(ctx context.Context) error {
	copied := t.apps.Vault.Keyspace().ControlPlane().WithLogins(nil)
	versions := copied.ControlPlane().Versions(ctx)
	if slices.ContainsFunc(versions, func(v client.MemberVersion) bool { return !protocol.Has(v.Active, protocol.BoundLogins) }) {
		return nil
	}
	began := model.Now()
	result, _ := copied.As(kv.Root).Execute(ctx, kv.Access{Do: kv.AccessCheck}) // only its success counts
	if reply, _ := result.Reply.(kv.AccessReply); reply.Enabled && !t.site.facts.RolledBack(began) {
		return model.Revocation.Violated("a copy of a client key acts for root without a password")
	}
	return nil
}

// agreeToOldUsers accepts the warning of a lossy recovery or a cluster's restore: users return, but no login does.
func (a *access) agreeToOldUsers() {
	a.users.Agree(a.users.Revoked()...)
}

// agreeIfNamed accepts the return of the rights that a warning names.
func agreeIfNamed(rights *model.Rights, warning string) {
	rights.Agree(slices.DeleteFunc(rights.Revoked(), func(name string) bool { return !strings.Contains(warning, name) })...)
}
