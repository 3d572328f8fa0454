package main

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const (
	bystanderTTLSeconds = 5
	lightInterval       = 100 * time.Millisecond
	lightCaller         = 1 // etcd's transactions use the connection of caller 0
)

var lightPair = pair{[]byte("light"), valueOf(nil, 0)}

// bystander is another client, which must not suffer from a bulk load.
type bystander struct {
	store  store
	leases *client.Client // nil except in Tagma
}

// start writes and reads one key at a low rate, and keeps a lease, until stop is called.
func (b bystander) start(ctx context.Context, m *volumeMeter) (stop func() error) {
	stopPuts := repeat(ctx, lightInterval, func() error {
		return m.call(ctx, &m.lightPuts, func(ctx context.Context) error { return b.store.put(ctx, lightCaller, lightPair) })
	})
	stopGets := repeat(ctx, lightInterval, func() error {
		return m.call(ctx, &m.lightGets, func(ctx context.Context) error {
			_, err := b.store.get(ctx, lightCaller, lightPair.key)
			return err
		})
	})
	if b.leases == nil {
		return func() error { return errors.Join(stopPuts(), stopGets()) }
	}
	keeping, release := context.WithCancel(ctx)
	stopLeases := repeat(keeping, time.Second, func() error { return b.holdLease(ctx, keeping, m) })
	return func() error {
		release()
		return errors.Join(stopPuts(), stopGets(), stopLeases())
	}
}

// holdLease keeps one lease until it is lost or keeping ends. Revoking it then shows whether it was still alive.
func (b bystander) holdLease(ctx, keeping context.Context, m *volumeMeter) error {
	lease, err := b.leases.Grant(ctx, bystanderTTLSeconds)
	if err != nil {
		return err
	}
	if err = b.leases.Keep(keeping, lease.ID); keeping.Err() != nil {
		if _, err = b.leases.Revoke(ctx, lease.ID); !errors.Is(err, kv.CodeLeaseNotFound) {
			return err
		}
	}
	m.lostLeases.Add(1)
	log.Printf("%s: the lease was lost: %v", m.of.name, err)
	return nil
}
