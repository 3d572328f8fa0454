package mix

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const shortLoginTTL = 6 * time.Second

// expireLogin logs a new user in under a short TTL, and then lifts that. The login must expire
// all the same, and from then on auditUsers requires that it never works again.
func (t *turn) expireLogin(ctx context.Context) error {
	user := t.unique("guest")
	err := t.set(ctx, directory.LoginTTLName, shortLoginTTL.String())
	if err == nil {
		err = t.logInNewUser(ctx, user)
	}
	loggedIn := time.Now()
	if err = errors.Join(err, t.set(ctx, directory.LoginTTLName, pick(t.random, "0", "1h"))); err != nil {
		return err
	}
	defer t.start()()
	if !async.Sleep(ctx, shortLoginTTL-time.Since(loggedIn)) {
		return ctx.Err()
	}
	return t.Patience.Require(ctx, model.Revocation, "the expiry of a login", func() error {
		result, err := t.apps.Vault.Keyspace().As(user).Execute(ctx, kv.Access{Do: kv.AccessCheck})
		if reply, _ := result.Reply.(kv.AccessReply); reply.Enabled {
			return errors.New("it still works")
		} else if errors.Is(err, kv.CodeNotLoggedIn) {
			t.access.logins.Revoke(user)
			t.log.Printf("%s: the login of %s has expired", t.name, user)
		}
		return nil // an outage says nothing about the login
	})
}
