package client

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"sync"

	"golang.org/x/crypto/argon2"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/kv"
)

// What it costs to try a password, as OWASP recommends for Argon2id: some 30 ms.
const (
	argonTime    = 2
	argonThreads = 1
)

var argonMemory uint32 = 19 << 10 // KiB; this package's tests lower it

// actor says for whom a client acts.
type actor struct {
	user       string
	salt       [16]byte // of each kv.As
	remembered bool     // the keyring has the salt instead
}

// As is the client on behalf of a user of the keyspace's access rules. The user must have logged in
// through c, or through another client that derives from the same [Open], unless the client key has the
// delegate right. It shares the connection of c: close one of them.
func (c *Client) As(user string) *Client {
	return c.actingAs(actor{user: user, remembered: user != ""})
}

// AsLogin is As for one login, whose secret Login returned. Any process with the same client key can use
// that secret, so guard it like a password. Once the login has ended, it never works again.
func (c *Client) AsLogin(user string, secret [16]byte) *Client {
	return c.actingAs(actor{user: user, salt: secret})
}

func (c *Client) actingAs(a actor) *Client {
	as := *c
	as.as = a
	return &as
}

// secretOf returns the Salt with which c acts for a user. A key with the delegate right needs no
// login, so it does not depend on one that may have ended.
func (c *Client) secretOf(user string) [16]byte {
	switch {
	case user == c.as.user && !c.as.remembered:
		return c.as.salt
	case c.conn.Router.MayDelegate():
		return [16]byte{}
	}
	return c.logins.secretFor(c, user)
}

// hasSameLogin is for two clients of one keyspace.
func (c *Client) hasSameLogin(other *Client) bool {
	user := c.as.user
	if c.as == other.as {
		return true
	}
	return user == other.as.user && c.secretOf(user) == other.secretOf(user)
}

// senderOf returns the client that sends an operation. One that is about a login needs that login's secret,
// even with the delegate right, and a kv.Logout need not be that of c's user.
func (c *Client) senderOf(op kv.Op) *Client {
	access, _ := op.(kv.Access)
	_, shares := op.(kv.ShareLogin)
	user := c.as.user
	if access.Do == kv.Logout {
		user = access.User
	} else if !shares && access.Do != kv.LoginRenew {
		return c
	}
	if user == c.as.user && !c.as.remembered {
		return c
	}
	if access.Do == kv.Logout {
		c.logins.dropKeys(c, user)
	}
	if secret := c.logins.secretFor(c, user); secret != [16]byte{} {
		return c.AsLogin(user, secret)
	}
	return c
}

// Login lets this client act for a user in this keyspace: see [Client.As]. Other processes with the same
// client key gain nothing. The client renews the login until it is closed, and the login expires a week after that.
//
// It ends sooner with a kv.Logout, a new password, a restore, the disabling of authentication, or the cluster's
// login-ttl. Calls then fail with kv.CodeNotLoggedIn and have no effect; another Login renews it, also beforehand.
// The password does not leave this process: replicas are
// shown a signature by a key that is made of it. It works only once.
//
// It returns the login's secret, for [Client.AsLogin]. The empty password always fails with kv.CodeLoginFailed.
func (c *Client) Login(ctx context.Context, user, password string) (secret [16]byte, err error) {
	x, err := c.credentialOf(ctx, user, password, keyOf)
	if err != nil {
		return secret, err
	}
	granted, err := x.logInAndRemember(ctx, c.As(""))
	return granted.salt, err
}

// keyDerivation is keyOf, or a cache of it.
type keyDerivation func(ctx context.Context, user, password string, salt [16]byte) (ed25519.PrivateKey, error)

// credentialOf derives the key of a password with the user's salt in c's keyspace.
func (c *Client) credentialOf(ctx context.Context, user, password string, derive keyDerivation) (credential, error) {
	ask := kv.Access{Do: kv.LoginSalt, User: user}
	if password == "" {
		ask.Signature[0] = 1 // replicas refuse it, so that their audit logs show the attempt
	}
	reply, _, err := execute[kv.AccessReply](ctx, c.As(""), ask)
	if err != nil {
		return credential{}, err
	}
	if password == "" {
		return credential{}, refusedBy(kv.CodeLoginFailed)
	}
	key, err := derive(ctx, user, password, reply.Salt)
	return credential{user: user, key: key}, err
}

// logInOnce returns c on behalf of the credential's user, with a login that no other client gets and nobody renews.
func (x credential) logInOnce(ctx context.Context, c *Client) (*Client, error) {
	x.offer = offerOnly(newLoginSecret())
	granted, err := x.logIn(ctx, c.As(""))
	return c.AsLogin(x.user, granted.salt), err
}

// asRoot is logInOnce with root's password.
func (c *Client) asRoot(ctx context.Context, password string) (*Client, error) {
	x, err := c.credentialOf(ctx, kv.Root, password, keyOf)
	if err != nil {
		return nil, err
	}
	return x.logInOnce(ctx, c)
}

// HasEmptyPassword reports whether an earlier release stored the key of the empty password
// for a user. Login refuses that password, but replicas see only keys, so a modified client
// can use the account until its password is changed. Authentication must be enabled.
//
// Replicas do not reveal keys, so they test a signature of that key, which logs nobody in.
func (c *Client) HasEmptyPassword(ctx context.Context, user string) (bool, error) {
	return c.hasPassword(ctx, user, "")
}

// ImportPassword is root's password while an import enables authentication. It follows from the client's key,
// so the import can log in after an interruption. So can each copy of that key, until root gets another.
func (p ControlPlane) ImportPassword() string {
	secret := p.Client.Secret("import")
	return hex.EncodeToString(secret[:])
}

// HasImportPassword reports whether root still has the ImportPassword, as after an import by v0.8.
// Authentication must be enabled. It logs nobody in.
func (p ControlPlane) HasImportPassword(ctx context.Context) (bool, error) {
	return p.Client.hasPassword(ctx, kv.Root, p.ImportPassword())
}

func (c *Client) hasPassword(ctx context.Context, user, password string) (bool, error) {
	c = c.As("")
	x := credential{user: user}
	reply, _, err := execute[kv.AccessReply](ctx, c, kv.Access{Do: kv.LoginSalt, User: user})
	if err == nil {
		x.key, err = keyOf(ctx, user, password, reply.Salt)
	}
	if err == nil {
		_, err = follow(c, func(c *Client) (kv.Result, error) {
			return c.Execute(ctx, x.signed(c, c.Config().Cluster, kv.SingleUseLogin{}))
		})
	}
	return err == nil, except(err, kv.CodeLoginFailed)
}

// NewSecret makes what a keyspace is told of a user's new password. The empty password
// locks the account: its secret matches no password, and can be replaced like any other.
func NewSecret(ctx context.Context, password string) (s kv.Secret, err error) {
	if password == "" {
		password = rand.Text()
	}
	rand.Read(s.Salt[:])
	key, err := keyOf(ctx, "", password, s.Salt)
	if err == nil {
		s.Key = auth.NewSigner(key).Public()
	}
	return s, err
}

const triesAtOnce = 2

// tries bounds how many passwords are looked at at once: each takes memory. Of each user as
// many may wait for that: who guesses one user's keeps no others out.
var tries = struct {
	all chan struct{}

	mu    sync.Mutex
	users map[string]*guessed // while somebody tries theirs
}{all: make(chan struct{}, triesAtOnce), users: map[string]*guessed{}}

// guessed is a user whose passwords are tried.
type guessed struct {
	room    chan struct{}
	callers int
}

// triesOf is the room of a user's tries until release.
func triesOf(user string) (room chan struct{}, release func()) {
	tries.mu.Lock()
	defer tries.mu.Unlock()
	g := tries.users[user]
	if g == nil {
		g = &guessed{room: make(chan struct{}, triesAtOnce)}
		tries.users[user] = g
	}
	g.callers++
	return g.room, func() {
		tries.mu.Lock()
		defer tries.mu.Unlock()
		if g.callers--; g.callers == 0 {
			delete(tries.users, user)
		}
	}
}

// keyOf makes the key of a user's password; no user: of a new one.
func keyOf(ctx context.Context, user, password string, salt [16]byte) (ed25519.PrivateKey, error) {
	own, release := triesOf(user)
	defer release()
	for _, room := range []chan struct{}{own, tries.all} {
		select {
		case room <- struct{}{}:
			defer func() { <-room }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return ed25519.NewKeyFromSeed(argon2.IDKey([]byte(password), salt[:], argonTime, argonMemory, argonThreads, ed25519.SeedSize)), nil
}

// Secret is known to whoever has this client's key, for one purpose in one keyspace: programs
// that use copies of one folder recognise by it what another of them gave away.
func (c *Client) Secret(purpose string) [32]byte {
	return sha256.Sum256(c.conn.Router.Signer.Sign(fmt.Appendf(nil, "tagma secret %q %q", purpose, c.conn.Name)))
}
