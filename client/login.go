package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"errors"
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

// As is the client on behalf of a user of the keyspace's access rules, who has logged in
// here. It shares the connection of c: close one of them.
func (c *Client) As(user string) *Client { return c.AsLogin(user, [16]byte{}) }

// AsLogin is As for who logged in with one password, whose salt Login returned: with
// another password the user is refused, also if somebody else logs in here with that.
// That also holds once authentication has been disabled and enabled again.
func (c *Client) AsLogin(user string, salt [16]byte) *Client {
	as := *c
	as.as = kv.As{User: user, Salt: salt}
	return &as
}

// Login lets this client act for a user: its key, in this keyspace, until Logout or until
// the user gets another password or the cluster's login-ttl has passed. Calls then fail with
// kv.CodeNotLoggedIn and have no effect; another Login renews it, also beforehand.
// The password does not leave this process: replicas are
// shown a signature by a key that is made of it. It works only once.
//
// The salt that it returns tells this password from the user's earlier and later ones:
// see AsLogin. The empty password always fails with kv.CodeLoginFailed.
func (c *Client) Login(ctx context.Context, user, password string) (salt [16]byte, err error) {
	return c.login(ctx, user, password, keyOf)
}

// keyDerivation is keyOf, or a cache of it.
type keyDerivation func(ctx context.Context, user, password string, salt [16]byte) (ed25519.PrivateKey, error)

func (c *Client) login(ctx context.Context, user, password string, derive keyDerivation) (salt [16]byte, err error) {
	ask := kv.Access{Do: kv.LoginSalt, User: user}
	if password == "" {
		ask.Signature[0] = 1 // replicas refuse it, so that their audit logs show the attempt
	}
	reply, _, err := execute[kv.AccessReply](ctx, c, ask)
	if err != nil {
		return salt, err
	}
	if password == "" {
		return salt, refusedBy(kv.CodeLoginFailed)
	}
	return c.provePassword(ctx, user, password, reply.Salt, derive)
}

// provePassword sends the replicas a login signed with the key derived from a password, and returns
// the salt for AsLogin.
func (c *Client) provePassword(ctx context.Context, user, password string, salt [16]byte, derive keyDerivation) ([16]byte, error) {
	key, err := derive(ctx, user, password, salt)
	if err != nil {
		return salt, err
	}
	reply, err := credential{user, key}.logIn(ctx, c)
	return cmp.Or(reply.Salt, salt), err
}

// HasEmptyPassword reports whether an earlier release stored the key of the empty password
// for a user. Login refuses that password, but replicas see only keys, so a modified client
// can use the account until its password is changed. Authentication must be enabled.
//
// Replicas do not reveal keys, so the check is a trial login, which is then undone.
func (c *Client) HasEmptyPassword(ctx context.Context, user string) (bool, error) {
	_, err := c.As(user).Execute(ctx, kv.Access{Do: kv.AccessCheck})
	loggedIn := err == nil
	if err != nil && !errors.Is(err, kv.CodeNotLoggedIn) {
		return false, err
	}
	reply, _, err := execute[kv.AccessReply](ctx, c, kv.Access{Do: kv.LoginSalt, User: user})
	if err == nil {
		_, err = c.provePassword(ctx, user, "", reply.Salt, keyOf)
	}
	if errors.Is(err, kv.CodeLoginFailed) {
		return false, nil
	}
	empty := err == nil
	if !loggedIn && (empty || Unknown(err)) {
		_, undo := c.Execute(context.WithoutCancel(ctx), kv.Access{Do: kv.Logout, User: user})
		err = cmp.Or(err, undo)
	}
	return empty, err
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
