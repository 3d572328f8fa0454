package etcdmigrate

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/kv"
)

// leaseKeeper grants the source's leases in the target and keeps them alive.
type leaseKeeper struct {
	im   *Importer
	kept map[int64]keptLease
}

type keptLease struct {
	alive context.Context // ends when the lease is released or has expired
	stop  context.CancelFunc
}

// keep grants a lease unless it is being kept alive already.
func (k *leaseKeeper) keep(ctx context.Context, id, ttl int64) error {
	if l, ok := k.kept[id]; ok && l.alive.Err() == nil {
		return nil
	}
	if err := k.im.execute(ctx, kv.Grant{ID: id, TTL: ttl}, kv.CodeLeaseExists); err != nil {
		return err
	}
	k.renew(id)
	return nil
}

// renew keeps an existing lease alive.
func (k *leaseKeeper) renew(id int64) {
	target := k.im.target
	alive, stop := context.WithCancel(context.Background())
	k.kept[id] = keptLease{alive, stop}
	go func() {
		defer stop()
		for alive.Err() == nil { // Keep also returns during an outage that the lease may survive
			if errors.Is(target.Keep(alive, id), kv.CodeLeaseNotFound) {
				return
			}
		}
	}()
}

// restart renews the kept leases as the importer's current user.
func (k *leaseKeeper) restart() {
	for id, l := range k.kept {
		l.stop()
		k.renew(id)
	}
}

// release stops keeping a lease alive.
func (k *leaseKeeper) release(id int64) {
	if l, ok := k.kept[id]; ok {
		l.stop()
		delete(k.kept, id)
	}
}

// mirror makes the kept leases those of ttls. A lease that still has keys, according to
// weight, stays until the source's deletes of them have arrived.
func (k *leaseKeeper) mirror(ctx context.Context, ttls map[int64]int64, weight map[int64]int) error {
	for id := range k.kept {
		if ttls[id] > 0 || weight[id] > 0 {
			continue
		}
		k.release(id)
		if err := k.im.execute(ctx, kv.Revoke{ID: id}, kv.CodeLeaseNotFound); err != nil {
			return err
		}
	}
	for id, ttl := range ttls {
		if ttl <= 0 {
			continue
		}
		if err := k.keep(ctx, id, ttl); err != nil {
			return err
		}
	}
	return nil
}
