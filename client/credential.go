package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// credential is the key of a user's password, or that of a token if user is empty.
type credential struct {
	user     string
	key      ed25519.PrivateKey
	offer    func(user string) loginOffer // called just before the login is signed
	mustBind bool                         // fail with errUnbound instead of making a login without a secret
}

// loginOffer has the secret of a new login, and that of an earlier one to extend instead, which may be zero.
type loginOffer struct{ secret, previous [16]byte }

func offerOnly(secret [16]byte) func(string) loginOffer {
	return func(string) loginOffer { return loginOffer{secret: secret} }
}

func newLoginSecret() (secret [16]byte) {
	rand.Read(secret[:])
	return secret
}

// grantedLogin is the outcome of a login in one keyspace.
type grantedLogin struct {
	keyspace, user string
	salt           [16]byte // for AsLogin
	bound          bool     // the salt is the login's secret
}

var errUnbound = errors.New("the keyspace's logins have no secrets")

// logIn makes a single-use login. It leaves the keyring as it is.
func (x credential) logIn(ctx context.Context, c *Client) (grantedLogin, error) {
	return follow(c, func(c *Client) (grantedLogin, error) { return x.persist(ctx, c) }) // the statements name the keyspace
}

// logInAndRemember is logIn for the keyring, whose earlier login of the user it extends.
func (x credential) logInAndRemember(ctx context.Context, c *Client) (grantedLogin, error) {
	x.offer = func(user string) loginOffer {
		previous := c.logins.previous(c, c.loginName(user)).Secret
		if c.part.isRoute() { // the table's other shards may know that secret
			return loginOffer{secret: cmp.Or(previous, newLoginSecret())}
		}
		return loginOffer{newLoginSecret(), previous}
	}
	granted, err := x.logIn(ctx, c)
	name := c.loginName(granted.user)
	switch {
	case err != nil:
	case granted.bound:
		err = c.logins.add(c, name, granted.salt, false, nil)
	case x.user != "":
		err = c.logins.add(c, name, newLoginSecret(), false, &unboundLogin{[]ed25519.PrivateKey{x.key}, map[string]bool{}})
	}
	return granted, err
}

// loginName names a login through c. That of a route counts as its table's, so that it follows splits.
func (c *Client) loginName(user string) files.LoginName {
	if c.part.isRoute() {
		return files.LoginName{Keyspace: string(c.part.table.home.conn.Name), User: user, Table: true}
	}
	return files.LoginName{Keyspace: string(c.conn.Name), User: user}
}

var errLoginsDisplaced = Refuse("log in again, or give the busiest hosts client keys of their own", "too many logins with this client key are under way at once")

// persist repeats a login whose challenge has ended. The challenges of one client key displace each other
// beyond a few hundred, so the processes that share it back off until few enough are under way. A token
// gets only a second attempt, because the test of its key cannot tell that it has expired.
func (x credential) persist(ctx context.Context, c *Client) (grantedLogin, error) {
	for attempt, pace := 1, newBackoff(ctx, c); ; attempt++ {
		result, outdated, err := x.singleUse(ctx, c)
		switch {
		case !outdated || !errors.Is(err, kv.CodeLoginFailed), x.user == "" && attempt == 2:
			return result, err
		case attempt > 1 && !pace.wait(ctx, 0):
			return grantedLogin{}, cmp.Or(ctx.Err(), error(errLoginsDisplaced))
		}
	}
}

// singleUse tests the key with a read, so that a wrong password is neither ordered nor written to the WAL,
// and then signs a challenge. outdated says that a refusal need not be the key's fault: a restore or an
// outage may have ended the challenge, an upgrade may now require a secret, or the client has followed to a restored cluster meanwhile.
func (x credential) singleUse(ctx context.Context, c *Client) (_ grantedLogin, outdated bool, _ error) {
	cluster := c.Config().Cluster
	tested, _, err := execute[kv.AccessReply](ctx, c, x.signed(c, cluster, kv.SingleUseLogin{}))
	if err != nil {
		return grantedLogin{}, c.Config().Cluster != cluster, err
	}
	bound := tested.Enabled && len(tested.Names) == 1
	if x.mustBind && !bound {
		return grantedLogin{}, false, errUnbound
	}
	challenge, _, err := execute[kv.AccessReply](ctx, c, kv.LoginChallenge{})
	if err != nil {
		return grantedLogin{}, false, err
	}
	op, offer := kv.SingleUseLogin{Challenge: challenge.Salt}, loginOffer{}
	if bound {
		offer = x.offer(tested.Names[0])
		if op.Hash = kv.HashLogin(offer.secret); offer.previous != [16]byte{} {
			op.Previous = kv.HashLogin(offer.previous)
		}
	}
	reply, _, err := execute[kv.AccessReply](ctx, c, x.signed(c, cluster, op))
	if err != nil || len(reply.Names) != 1 {
		return grantedLogin{}, true, cmp.Or(err, error(refusedBy(kv.CodeLoginFailed)))
	}
	granted := grantedLogin{string(c.conn.Name), reply.Names[0], cmp.Or(offer.secret, reply.Salt), bound}
	if reply.Enabled {
		granted.salt = offer.previous
	}
	return granted, false, nil
}

// signed completes a login.
func (x credential) signed(c *Client, cluster wire.Digest, op kv.SingleUseLogin) kv.SingleUseLogin {
	if op.User = x.user; x.user == "" {
		op.Token = auth.NewSigner(x.key).Public()
	}
	op.Signature = x.sign(op.Statement(cluster, c.conn.Name, c.conn.Router.Signer.Public()))
	return op
}

func (x credential) sign(statement []byte) [auth.SignatureSize]byte {
	return [auth.SignatureSize]byte(ed25519.Sign(x.key, statement))
}
