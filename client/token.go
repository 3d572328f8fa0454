package client

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/kv"
)

// ShareLogin lets other clients that learn token log in as this client's user
// (see [Client.As]) during the next five minutes. The token must be unguessable;
// it does not leave this process.
func (c *Client) ShareLogin(ctx context.Context, token string) error {
	_, err := c.Execute(ctx, kv.ShareLogin{Key: auth.NewSigner(tokenKey(token)).Public()})
	return err
}

// LoginWithToken is [Client.Login] with a token of [Client.ShareLogin] in place
// of the name and password.
func (c *Client) LoginWithToken(ctx context.Context, token string) (user string, secret [16]byte, err error) {
	granted, err := credential{key: tokenKey(token)}.logInAndRemember(ctx, c.As(""))
	return granted.user, granted.salt, err
}

func tokenKey(token string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte("tagma token 1\x00" + token))
	return ed25519.NewKeyFromSeed(seed[:])
}
