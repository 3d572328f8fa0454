package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/kv"
)

// credential is the key of a user's password, or that of a token if user is empty.
type credential struct {
	user string
	key  ed25519.PrivateKey
}

// logIn makes a single-use login.
func (x credential) logIn(ctx context.Context, c *Client) (kv.AccessReply, error) {
	reply, _, err := replyOf[kv.AccessReply](follow(c, func(c *Client) (kv.Result, error) { // the statements name the keyspace
		return x.persist(ctx, c)
	}))
	return reply, err
}

var errLoginsDisplaced = Refuse("log in again, or give the busiest hosts client keys of their own", "too many logins with this client key are under way at once")

// persist repeats a login whose challenge has ended. The challenges of one client key displace each other
// beyond a few hundred, so the processes that share it back off until few enough are under way. A token
// gets only a second attempt, because the test of its key cannot tell that it has expired.
func (x credential) persist(ctx context.Context, c *Client) (kv.Result, error) {
	for attempt, pace := 1, newBackoff(ctx, c); ; attempt++ {
		result, outdated, err := x.singleUse(ctx, c)
		switch {
		case !outdated || !errors.Is(err, kv.CodeLoginFailed), x.user == "" && attempt == 2:
			return result, err
		case attempt > 1 && !pace.wait(ctx, 0):
			return kv.Result{}, cmp.Or(ctx.Err(), error(errLoginsDisplaced))
		}
	}
}

// singleUse tests the key with a read, so that a wrong password is neither ordered nor written to the WAL,
// and then signs a challenge. outdated says that a refusal need not be the key's fault: a restore or an
// outage may have ended the challenge, or the client has followed to a restored cluster meanwhile.
func (x credential) singleUse(ctx context.Context, c *Client) (_ kv.Result, outdated bool, _ error) {
	cluster := c.Config().Cluster
	signed := func(challenge [16]byte) kv.SingleUseLogin {
		op := kv.SingleUseLogin{User: x.user, Challenge: challenge}
		if x.user == "" {
			op.Token = auth.NewSigner(x.key).Public()
		}
		op.Signature = x.sign(op.Statement(cluster, c.conn.Name, c.conn.Router.Signer.Public()))
		return op
	}
	if result, err := c.Execute(ctx, signed([16]byte{})); err != nil {
		return result, c.Config().Cluster != cluster, err
	}
	challenge, _, err := execute[kv.AccessReply](ctx, c, kv.LoginChallenge{})
	if err != nil {
		return kv.Result{}, false, err
	}
	result, err := c.Execute(ctx, signed(challenge.Salt))
	return result, true, err
}

func (x credential) sign(statement []byte) [auth.SignatureSize]byte {
	return [auth.SignatureSize]byte(ed25519.Sign(x.key, statement))
}
