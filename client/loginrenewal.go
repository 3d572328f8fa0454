package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// renewalRetries is how many attempts fit into the delay between two renewals of a login.
const renewalRetries = 8

// loginRenewal keeps one login of a keyring from expiring.
type loginRenewal struct {
	ring *keyring
	c    *Client // of the login's keyspace, or of its table's home
	name files.LoginName
}

// startRenewals needs the lock.
func (k *keyring) startRenewals(c *Client, name files.LoginName, x *heldLogin) {
	ctx, stop := context.WithCancel(context.Background())
	x.stop = stop
	r := loginRenewal{k, c.Keyspace(name.Keyspace).AsLogin(name.User, x.Secret), name}
	if x.unbound != nil {
		r.c = r.c.As(name.User)
	}
	wait, tried := time.Until(x.Renewed.Add(renewalDelay(x.SavedLogin))), make(chan struct{})
	if wait <= 0 {
		k.catchUps = append(k.catchUps, tried)
	}
	go r.run(ctx, x.SavedLogin, wait, tried)
}

func renewalDelay(x files.SavedLogin) time.Duration {
	return kv.LoginRenewalDelay(x.Renewed.Sub(x.Began))
}

// run closes tried after its first attempt.
func (r loginRenewal) run(ctx context.Context, x files.SavedLogin, wait time.Duration, tried chan struct{}) {
	wait, goesOn := r.after(ctx, wait, &x)
	close(tried)
	for goesOn {
		wait, goesOn = r.after(ctx, wait, &x)
	}
}

// after waits, makes one attempt, and returns the time until the next.
func (r loginRenewal) after(ctx context.Context, wait time.Duration, x *files.SavedLogin) (_ time.Duration, goesOn bool) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
		return 0, false
	case <-r.c.conn.Router.Closed():
		return 0, false
	}
	switch err := r.renew(ctx); {
	case errors.Is(err, kv.CodeNotLoggedIn), errors.Is(err, kv.CodeNoUser), errors.Is(err, ErrNoTable):
		return 0, false
	case err != nil:
		return renewalDelay(*x) / renewalRetries, true
	}
	x.Renewed = time.Now()
	r.save(*x)
	return renewalDelay(*x), true
}

// renew fails with kv.CodeNotLoggedIn only if the whole login has ended.
func (r loginRenewal) renew(ctx context.Context) error {
	send := func(c *Client) error {
		_, err := c.Execute(ctx, kv.Access{Do: kv.LoginRenew})
		return err
	}
	if err := send(r.c); err != nil || !r.name.Table {
		return err
	}
	t, err := openTable(ctx, "", r.c)
	if err != nil {
		return except(err, kv.CodeDenied) // a user without a role can use no shard
	}
	inShard := func(c *Client) error { return except(send(c), kv.CodeNotLoggedIn) }
	everywhere := shardWalk{table: uncachedTable("", t.home, t.layout), mode: asKeyspace, leaf: inShard,
		pointer: func(c *Client, _ []error) error { return inShard(c) }}
	return cmp.Or(everywhere.all()...)
}

// save notes a renewal in the login's file, unless another process has replaced or deleted that.
func (r loginRenewal) save(x files.SavedLogin) {
	if r.ring.saved == nil {
		return
	}
	if now, ok, _ := r.ring.saved.Load(r.name); ok && now.Secret == x.Secret {
		now.Renewed = x.Renewed
		_ = r.ring.saved.Save(r.name, now) // otherwise the next process renews it again
	}
}

// awaitCatchUps lets a short command finish the renewals that were due when it began.
func (k *keyring) awaitCatchUps(patience time.Duration) {
	k.mu.Lock()
	running := k.catchUps
	k.catchUps = nil
	k.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, over := range running {
		select {
		case <-over:
		case <-ctx.Done():
		}
	}
}
