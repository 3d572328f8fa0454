package client_test

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestGenesisTurnsLegacyLoginsOff(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]error{"on": nil, "off": kv.CodeDenied} {
		g := testcluster.PreviousGenesis(1)
		g.Settings = map[string]string{"legacy-logins": setting}
		c := testcluster.Connect(t, testcluster.Start(t, g, node.Options{}).Options).Keyspace("locked")
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: auth.NewSigner(key).Public()}},
			{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
			if _, err := c.Execute(t.Context(), op); err != nil {
				t.Fatal(err)
			}
		}
		login := kv.Access{Do: kv.Login, User: kv.Root}
		copy(login.Signature[:], ed25519.Sign(key, kv.LoginStatement([]byte("locked"), c.ControlPlane().Key(), kv.Root)))
		if _, err := c.Execute(t.Context(), login); !errors.Is(err, want) {
			t.Errorf("with legacy-logins %s, such a login gets %v, want %v", setting, err, want)
		}
	}
}
