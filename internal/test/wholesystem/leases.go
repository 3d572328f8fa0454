package wholesystem

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const leasedPrefix = "leased/"

// leases holds one short lease with a key at a time. It renews that for a while, and then revokes or abandons it.
type leases struct {
	*run
	id      int64 // 0 while it has none
	key     string
	promise model.Lease
}

func (r *run) startLeases(context.Context) (application, error) { return &leases{run: r}, nil }

func (l *leases) step(ctx context.Context) error {
	ctx, cancel := impatient(ctx)
	defer cancel()
	if l.id == 0 {
		return l.grant(ctx)
	}
	switch rand.IntN(10) {
	case 0:
		l.id = 0
		return nil
	case 1:
		return l.revoke(ctx)
	}
	return l.renew(ctx)
}

func (l *leases) grant(ctx context.Context) error {
	called := time.Now()
	lease, err := l.shop.client.Grant(ctx, kv.MinTTL+rand.Int64N(5))
	if err != nil {
		return err
	}
	l.key, l.promise = l.unique(leasedPrefix)+"/", model.Lease{TTL: time.Duration(lease.TTL) * time.Second, Renewed: called}
	_, _, err = l.shop.client.Put(ctx, kv.Put{Key: []byte(l.key), Lease: lease.ID})
	if l.history.Info("grant", "key", l.key, "ttl", l.promise.TTL, "error", err); err == nil {
		l.id = lease.ID
	}
	return l.judge(err)
}

// judge returns nil if an error says that the lease has ended, and it may have.
func (l *leases) judge(err error) error {
	if !errors.Is(err, kv.CodeLeaseNotFound) {
		return err
	}
	l.id = 0
	return l.promise.CheckEnded()
}

func (l *leases) renew(ctx context.Context) error {
	found, err := l.shop.read(ctx, l.shop.anyAPI(), l.key)
	if err == nil && len(found) == 0 {
		err = l.promise.CheckEnded()
	}
	if err != nil {
		return err
	}
	called := time.Now()
	_, err = l.shop.client.Execute(ctx, kv.KeepAlive{ID: l.id})
	if l.history.Info("renewal", "key", l.key, "took", time.Since(called), "error", err); err != nil {
		return l.judge(err)
	}
	if l.promise.Renewed = called; len(found) == 0 {
		return model.Durability.Violated("a lease was renewed after its key %s had gone", l.key)
	}
	return nil
}

func (l *leases) revoke(ctx context.Context) error {
	_, err := l.shop.client.Revoke(ctx, l.id)
	if l.id = 0; err != nil {
		return l.judge(err)
	}
	found, err := l.shop.read(ctx, l.shop.anyAPI(), l.key)
	if len(found) > 0 {
		return model.Outcomes.Violated("%s has outlived the revocation of its lease", l.key)
	}
	return err
}

// verify fails until every lease has expired.
func (l *leases) verify(ctx context.Context) error {
	found, err := l.shop.read(ctx, l.shop.anyAPI(), leasedPrefix)
	if err == nil && len(found) > 0 {
		return fmt.Errorf("%s has not expired", found[0].Key)
	}
	return err
}
