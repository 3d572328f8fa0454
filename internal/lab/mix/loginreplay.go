package mix

import (
	"context"
	"crypto/ed25519"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// visitor is the user whose logins are replayed. It has a plain key instead of a password, and no role.
const visitor = "visitor"

// recordLogins signs a login of each form. The single-use one must never work again, which auditUsers
// also checks after restores. The legacy one must not work once the operators have turned that form off.
func (t *turn) recordLogins(ctx context.Context) error {
	appKey, err := client.ReadKey(t.path(appDir, client.KeyFile))
	if err != nil {
		return err
	}
	app, signer := auth.NewSigner(appKey).Public(), auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err := errors.Join(t.replayRecorded(ctx), t.logInVisitor(ctx, signer, app)); err != nil {
		return err
	}
	legacy := kv.Access{Do: kv.Login, User: visitor}
	copy(legacy.Signature[:], signer.Sign(kv.LoginStatement([]byte(t.apps.Vault.Name), app, visitor)))
	began := model.Now()
	if err = t.set(ctx, directory.LegacyLoginsName, "off"); err == nil {
		t.linger(ctx)
		if _, refused := t.apps.Vault.Keyspace().Execute(ctx, legacy); refused == nil && !t.site.facts.RolledBack(began) {
			return model.Revocation.Violated("a legacy login works although that form is turned off")
		}
	}
	return errors.Join(err, t.replayRecorded(ctx))
}

func (t *turn) logInVisitor(ctx context.Context, signer auth.Signer, app auth.PublicKey) error {
	err := t.apps.Vault.WithKeyspace(ctx, func(c *client.Client) error {
		_, err := c.Execute(ctx, kv.Access{Do: kv.UserAdd, User: visitor, Secret: kv.Secret{Key: signer.Public()}})
		return err
	})
	if err != nil && !errors.Is(err, kv.CodeUserExists) {
		return err
	}
	c := t.apps.Vault.Keyspace()
	sign := func(login *kv.SingleUseLogin) {
		copy(login.Signature[:], signer.Sign(login.Statement(c.Config().Cluster, []byte(t.apps.Vault.Name), app)))
	}
	trial := kv.SingleUseLogin{User: visitor}
	sign(&trial)
	result, err := c.Execute(ctx, trial)
	if err != nil {
		return err
	}
	tested, _ := result.Reply.(kv.AccessReply)
	result, err = c.Execute(ctx, kv.LoginChallenge{})
	if err != nil {
		return err
	}
	t.linger(ctx) // so that a backup or a move may meet the open challenge
	challenge, _ := result.Reply.(kv.AccessReply)
	login := kv.SingleUseLogin{User: visitor, Challenge: challenge.Salt}
	if tested.Enabled {
		login.Hash = kv.HashLogin(challenge.Salt) // nobody uses the secret
	}
	sign(&login)
	if _, err := c.Execute(ctx, login); err != nil {
		return err
	}
	t.access.recorded.Store(&login)
	t.log.Printf("%s: recorded a single-use login", t.name)
	return nil
}

func (t *turn) replayRecorded(ctx context.Context) error {
	if login := t.access.recorded.Load(); login != nil {
		if _, refused := t.apps.Vault.Keyspace().Execute(ctx, *login); refused == nil {
			return model.Revocation.Violated("a single-use login works twice")
		}
	}
	return nil
}
