package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// A login works only with its secret (kv/boundlogin.go), but Client.As is given only a name. So the clients
// that derive from one Open share a keyring:
//
//  1. Login and LoginTable add their secret. One secret covers all shards of a table, and so the children of a split.
//  2. Each operation of a client from As looks its secret up when it is encoded.
//  3. A goroutine renews each login until that has ended, or the client is closed.
//
// A group whose protocol has no secrets yet makes an unbound login, which its upgrade ends. For such a login the
// keyring keeps the password's key, and logs in again when a call is refused. For example, a program logs in on
// Monday, and the cluster is upgraded on Tuesday. Its next put is refused, gets a secret, and is sent again.
type keyring struct {
	saved *files.Logins // nil unless the logins outlast the process

	mu       sync.Mutex
	logins   map[files.LoginName]*heldLogin // nil for one that has no file
	catchUps []chan struct{}                // closed once a renewal is over that was already due when its file was read
}

// heldLogin is a login in a keyring, whose lock guards the fields that change.
type heldLogin struct {
	files.SavedLogin
	unbound *unboundLogin      // nil if all of its keyspaces know the secret
	stop    context.CancelFunc // ends the renewals; nil before they begin
}

// unboundLogin is a login that some of its keyspaces have made without a secret.
type unboundLogin struct {
	keys  []ed25519.PrivateKey // of the password, one for each salt; none once the login has ended
	bound map[string]bool      // the keyspaces that know the secret
}

func newKeyring(saved *files.Logins) *keyring {
	return &keyring{saved: saved, logins: map[files.LoginName]*heldLogin{}}
}

// WithLogins returns the client with a keyring of its own, which reads and writes saved unless that is nil.
// The result shares the connection: close it instead of the original.
func (p ControlPlane) WithLogins(saved *files.Logins) *Client {
	c := *p.Client
	c.logins = newKeyring(saved)
	return &c
}

// WithSavedLogins is WithLogins for those that the command line has made with the client's directory.
func (p ControlPlane) WithSavedLogins(dir string) (*Client, error) {
	saved, err := files.LoginsOf(dir, p.Client.conn.Router.Signer.Public())
	return p.WithLogins(saved), err
}

// ForgetLogin deletes the secret of a login that has ended, in the client's keyspace or else in a table of it.
func (p ControlPlane) ForgetLogin(table, user string) (err error) {
	c := p.Client
	if table != "" {
		if c, err = c.tableHome(table); err != nil {
			return err
		}
	}
	return c.logins.put(c, files.LoginName{Keyspace: string(c.conn.Name), User: user, Table: table != ""}, nil)
}

// loginNames returns the logins that may cover a keyspace.
func loginNames(keyspace, user string) []files.LoginName {
	names := []files.LoginName{{Keyspace: keyspace, User: user}}
	if home, ok := shard.HomeOf(keyspace); ok {
		names = append(names, files.LoginName{Keyspace: home, User: user, Table: true})
	}
	return names
}

// get needs the lock. It reads a login's file at most once; reload reports why that has failed.
func (k *keyring) get(c *Client, name files.LoginName) *heldLogin {
	if _, known := k.logins[name]; !known && k.saved != nil {
		k.logins[name] = nil
		_ = k.load(c, name)
	}
	return k.logins[name]
}

// load needs the lock.
func (k *keyring) load(c *Client, name files.LoginName) error {
	saved, ok, err := k.saved.Load(name)
	if old := k.logins[name]; ok && (old == nil || old.Secret != saved.Secret) {
		k.replace(c, name, &heldLogin{SavedLogin: saved})
	}
	return err
}

// reload finds the logins that another process has saved since.
func (k *keyring) reload(c *Client, user string) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range loginNames(string(c.conn.Name), user) {
		if k.saved != nil {
			err = cmp.Or(err, k.load(c, name))
		}
	}
	return err
}

// latest needs the lock. It returns the newest login that covers c's keyspace, or nil.
func (k *keyring) latest(c *Client, user string) (name files.LoginName, x *heldLogin) {
	for _, other := range loginNames(string(c.conn.Name), user) {
		if y := k.get(c, other); y != nil && (x == nil || y.Began.After(x.Began)) {
			name, x = other, y
		}
	}
	return name, x
}

// secretFor returns the Salt of a kv.As in c's keyspace. It is zero if that knows no secret of the user.
func (k *keyring) secretFor(c *Client, user string) [16]byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, x := k.latest(c, user)
	if x == nil || x.lacksSecretIn(string(c.conn.Name)) {
		return [16]byte{}
	}
	return x.Secret
}

func (x *heldLogin) lacksSecretIn(keyspace string) bool {
	return x.unbound != nil && !x.unbound.bound[keyspace]
}

// previous returns the login that a new one of this name extends. It is zero if there is none.
func (k *keyring) previous(c *Client, name files.LoginName) files.SavedLogin {
	k.mu.Lock()
	defer k.mu.Unlock()
	if x := k.get(c, name); x != nil {
		return x.SavedLogin
	}
	return files.SavedLogin{}
}

// add notes a login that has just been made. unbound may be nil.
func (k *keyring) add(c *Client, name files.LoginName, secret [16]byte, partial bool, unbound *unboundLogin) error {
	now := time.Now()
	return k.put(c, name, &heldLogin{SavedLogin: files.SavedLogin{Secret: secret, Began: now, Renewed: now, Partial: partial}, unbound: unbound})
}

// put replaces a login and its file. x may be nil.
func (k *keyring) put(c *Client, name files.LoginName, x *heldLogin) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.replace(c, name, x)
	switch {
	case k.saved == nil:
		return nil
	case x == nil || x.unbound != nil:
		return k.saved.Remove(name)
	}
	return k.saved.Save(name, x.SavedLogin)
}

// replace needs the lock. x may be nil.
func (k *keyring) replace(c *Client, name files.LoginName, x *heldLogin) {
	if old := k.logins[name]; old != nil && old.stop != nil {
		old.stop()
	}
	k.logins[name] = x
	if x != nil && (x.unbound == nil || len(x.unbound.bound) > 0) {
		k.startRenewals(c, name, x)
	}
}

// dropKeys keeps an unbound login that has ended from returning at the upgrade.
func (k *keyring) dropKeys(c *Client, user string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, x := k.latest(c, user); x != nil && x.unbound != nil {
		x.unbound.keys = nil
	}
}

// bind replaces an unbound login that c's keyspace has just refused, if its upgrade was the cause.
func (k *keyring) bind(ctx context.Context, c *Client, user string) error {
	keyspace := string(c.conn.Name)
	k.mu.Lock()
	name, x := k.latest(c, user)
	var keys []ed25519.PrivateKey
	if x != nil && x.lacksSecretIn(keyspace) {
		keys = slices.Clone(x.unbound.keys)
	}
	k.mu.Unlock()
	for _, key := range keys {
		_, err := credential{user: user, key: key, offer: offerOnly(x.Secret), mustBind: true}.logIn(ctx, c.As(""))
		if errors.Is(err, errUnbound) {
			k.dropKeys(c, user)
			return nil
		} else if err == nil {
			k.mu.Lock()
			defer k.mu.Unlock()
			if x.unbound.bound[keyspace] = true; x.stop == nil && k.logins[name] == x {
				k.startRenewals(c, name, x)
			}
			return nil
		} else if err = except(err, kv.CodeLoginFailed, kv.CodeAccessDisabled); err != nil {
			return err
		}
	}
	return nil
}

// withOtherSecret takes the error of an encoded operation. If that lacked a login, and another
// secret may do, it returns the operation with that secret. Otherwise it returns nil and the error to report.
func (c *Client) withOtherSecret(ctx context.Context, raw []byte, refusal error) ([]byte, error) {
	if !c.as.remembered || !errors.Is(refusal, kv.CodeNotLoggedIn) || Unknown(refusal) {
		return nil, refusal
	}
	if err := c.logins.reload(c, c.as.user); err != nil {
		return nil, errors.Join(err, refusal)
	}
	if err := c.logins.bind(ctx, c, c.as.user); err != nil {
		return nil, loginNotReplaced(err)
	}
	if other, changed := withSecret(raw, c.secretOf(c.as.user)); changed {
		return other, nil
	}
	return nil, refusal
}

// loginNotReplaced is definite even if err is not, because the caller's own operation was refused.
func loginNotReplaced(err error) error {
	return Refuse("try again", "%w: the upgrade has ended the login, and another one failed: %v", kv.CodeNotLoggedIn, err)
}

// withSecret replaces the Salt in an encoded operation, if it names a user.
func withSecret(raw []byte, secret [16]byte) (_ []byte, changed bool) {
	op, err := kv.Machine{}.Inspect(raw)
	in, inShard := op.(kv.InShard)
	if inShard {
		op = in.Op
	}
	as, named := op.(kv.As)
	if err != nil || !named || as.Salt == secret {
		return raw, false
	}
	if as.Salt = secret; inShard {
		in.Op = as
		return in.Encode(), true
	}
	return as.Encode(), true
}
