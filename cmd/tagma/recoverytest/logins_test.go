//go:build unix

package recoverytest

import (
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// guarded is a keyspace in the second of twoGroups.
const guarded = "guarded"

// logIn turns authentication on in that keyspace, and logs the client in.
func (c *cluster) logIn(x *client.Client) {
	c.Helper()
	password, err := client.NewSecret(c.Context(), "secret")
	c.check(err)
	x = x.Keyspace(guarded)
	c.access(x, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: password}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable})
	c.login, err = x.Login(c.Context(), kv.Root, "secret")
	c.check(err)
}

// requireLogin requires the result of a read that relies on logIn.
func (c *cluster) requireLogin(x *client.Client, want error) {
	c.Helper()
	if _, _, err := x.Keyspace(guarded).AsLogin(kv.Root, c.login).Get(c.Context(), counterKey); !errors.Is(err, want) {
		c.Errorf("a read with the earlier login gives %v, want %v", err, want)
	}
}
