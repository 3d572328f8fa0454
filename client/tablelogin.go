package client

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// LoginTable is [Client.Login] for all shards of a table. The result acts for the user.
func (c *Client) LoginTable(ctx context.Context, name, user, password string) (*Table, error) {
	home, err := c.As("").tableHome(name)
	if err != nil {
		return nil, err
	}
	l := &tableLogin{name: files.LoginName{Keyspace: string(home.conn.Name), User: user, Table: true}, password: password,
		keys: map[[16]byte]ed25519.PrivateKey{}, bound: map[string]bool{}}
	opener, refused := l.inHome(ctx, home)
	t, err := openTable(ctx, name, opener)
	if errors.Is(err, ErrNoTable) {
		return nil, err
	} else if err != nil || except(refused, kv.CodeAccessDisabled, kv.CodeLoginFailed) != nil {
		return nil, cmp.Or(refused, err)
	}
	// After an interrupted change the keyspaces differ, and finishing it needs these logins.
	login := func(c *Client) error { return l.inShard(ctx, c) }
	everywhere := shardWalk{table: uncachedTable(name, t.home, t.layout), mode: asKeyspace, leaf: login, pointer: func(c *Client, _ []error) error { return login(c) }}
	errs := append(everywhere.all(), refused)
	if !slices.Contains(errs, nil) {
		return nil, cmp.Or(except(refused, kv.CodeAccessDisabled), errs[0])
	}
	failed := firstLoginFailure(name, errs)
	if err := cmp.Or(l.remember(home, failed != nil), failed); err != nil {
		return nil, err
	}
	return t.through(home.As(user)), nil
}

func firstLoginFailure(table string, errs []error) error {
	for _, err := range errs {
		if errors.Is(err, kv.CodeLoginFailed) {
			return tableError(kv.CodeLoginFailed, "log in with the other password too, if there is one, and repeat that change",
				"only some shards of table %q accept the user and password, because a change of the user was interrupted", table)
		} else if except(err, kv.CodeAccessDisabled) != nil {
			return err
		}
	}
	return nil
}

// tableLogin gives all keyspaces of a table the same secret.
type tableLogin struct {
	name     files.LoginName
	password string
	secret   [16]byte // set by inHome

	mu      sync.Mutex
	keys    map[[16]byte]ed25519.PrivateKey // by salt
	bound   map[string]bool                 // the keyspaces that know the secret
	unbound bool                            // another has made a login without it
}

// inHome chooses the secret, and returns the client that can open the table. The earlier secret stays if its login
// still holds, or if the shards may differ in their passwords, so that one login with each password covers them all.
func (l *tableLogin) inHome(ctx context.Context, home *Client) (*Client, error) {
	previous := home.logins.previous(home, l.name)
	if l.secret = newLoginSecret(); previous.Partial {
		l.secret = previous.Secret
	}
	granted, err := l.logIn(ctx, home, loginOffer{l.secret, previous.Secret})
	switch {
	case errors.Is(err, kv.CodeLoginFailed):
		l.secret = cmp.Or(previous.Secret, l.secret)
	case granted.bound:
		l.secret = granted.salt
	}
	if err != nil {
		return home.As(l.name.User), err
	}
	return home.AsLogin(l.name.User, granted.salt), nil
}

func (l *tableLogin) inShard(ctx context.Context, c *Client) error {
	_, err := l.logIn(ctx, c.As(""), loginOffer{secret: l.secret})
	if errors.Is(err, kv.CodeLoginFailed) || errors.Is(err, kv.CodeNoShard) {
		if state, _ := deletionOf(c.Keyspace(string(c.conn.Name))).state(ctx); state >= shardLocked {
			return refusedBy(kv.CodeAccessDisabled) // its deletion needs no login
		}
	}
	return err
}

func (l *tableLogin) logIn(ctx context.Context, c *Client, offer loginOffer) (grantedLogin, error) {
	x, err := c.credentialOf(ctx, l.name.User, l.password, l.keyOf)
	if err != nil {
		return grantedLogin{}, err
	}
	x.offer = func(string) loginOffer { return offer }
	granted, err := x.logIn(ctx, c)
	l.mu.Lock()
	defer l.mu.Unlock()
	if granted.bound {
		l.bound[granted.keyspace] = true
	} else if err == nil {
		l.unbound = true
	}
	return granted, err
}

// keyOf derives a key once for each salt. The shards of a table have the same
// salt, and deriving a key for each of a thousand would take half a minute.
func (l *tableLogin) keyOf(ctx context.Context, user, password string, salt [16]byte) (ed25519.PrivateKey, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys[salt] == nil {
		key, err := keyOf(ctx, user, password, salt)
		if err != nil {
			return nil, err
		}
		l.keys[salt] = key
	}
	return l.keys[salt], nil
}

// remember follows the last login.
func (l *tableLogin) remember(home *Client, partial bool) error {
	var unbound *unboundLogin
	if l.unbound {
		unbound = &unboundLogin{slices.Collect(maps.Values(l.keys)), l.bound}
	}
	return home.logins.add(home, l.name, l.secret, partial, unbound)
}
