package apps

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	leaseSeconds = 6  // the longest TTL
	leaseSteps   = 10 // the mean number after which a lease is revoked or abandoned
	leasedPrefix = "leased/"
	leasedKeys   = 4
)

// leaseholder holds one short lease with several keys at a time, in the shop or in a shard of the bank.
// The keys must stay for as long as the last renewal has promised, and go with the lease.
type leaseholder struct {
	*Run
	data    *Dataset
	route   *client.Client // nil while it has no lease
	id      int64
	granted model.Moment
	promise model.Lease
	prefix  string
	keys    [][]byte // attached so far, at most leasedKeys
}

func (r *Run) leases() Step {
	x := &leaseholder{Run: r}
	return func(ctx context.Context) error {
		err := x.step(ctx)
		if errors.Is(err, kv.CodeLeaseNotFound) {
			x.route = nil
			err = x.checkEnded()
		}
		if x.data.Ledger.RolledBack(x.granted) {
			x.route = nil
			return excuse(err, true)
		}
		return err
	}
}

func (x *leaseholder) step(ctx context.Context) error {
	switch n := rand.IntN(2 * leaseSteps); {
	case x.route == nil:
		return x.grant(ctx, x.shopOrBank())
	case n == 0:
		x.route = nil
		return nil
	case n == 1:
		return x.revoke(ctx)
	}
	return x.renew(ctx)
}

func (x *leaseholder) checkEnded() error {
	return excuse(x.promise.CheckEnded(), x.timeInDoubt(x.granted))
}

// timeInDoubt reports whether a lease may have ended sooner than the applications' clock allows.
func (r *Run) timeInDoubt(since model.Moment) bool {
	return r.Excuses(WrongClocks, since) || r.Excuses(Rebuilt, since)
}

func (x *leaseholder) grant(ctx context.Context, d *Dataset) error {
	*x = leaseholder{Run: x.Run, data: d, granted: model.Now(), prefix: x.Unique(leasedPrefix)}
	first := []byte(x.prefix + "/0")
	route, err := x.data.route(ctx, first)
	if err != nil {
		return err
	}
	called := time.Now()
	lease, err := route.Grant(ctx, kv.MinTTL+rand.Int64N(leaseSeconds-kv.MinTTL+1))
	if err != nil {
		return err
	}
	x.route, x.id = route, lease.ID
	x.promise = model.Lease{TTL: time.Duration(lease.TTL) * time.Second, Renewed: called}
	return x.data.With(ctx, func(s Store) error {
		for n := 0; len(x.keys) < leasedKeys; n++ {
			key := fmt.Appendf(nil, "%s/%d", x.prefix, n)
			if t, isTable := s.(*client.Table); isTable && t.ShardOf(key) != t.ShardOf(first) {
				continue
			}
			if _, _, err := s.Put(ctx, kv.Put{Key: key, Lease: x.id}); err != nil {
				return err
			}
			x.keys = append(x.keys, key)
		}
		return nil
	})
}

func (x *leaseholder) renew(ctx context.Context) error {
	found, err := x.data.read(ctx, x.prefix)
	if err != nil {
		return err
	}
	lacking := len(found) < len(x.keys)
	if err := x.checkEnded(); lacking && isViolation(err) {
		return err
	}
	called := time.Now()
	if _, err := x.route.Execute(ctx, kv.KeepAlive{ID: x.id}); err != nil {
		return err
	}
	x.promise.Renewed = called
	if lacking {
		x.route = nil
		return model.Durability.Violated("a live lease has only %d of its keys %s", len(found), x.keys)
	}
	if len(x.keys) < leasedKeys {
		return nil
	}
	return x.data.With(ctx, func(s Store) error {
		return s.Update(ctx, func(tx *client.Tx) error { // work that only the holder may do
			_, _, err := tx.Get(x.keys[0])
			tx.Put(fmt.Append(nil, "work/", rand.IntN(hotKeys)), []byte(x.prefix))
			return err
		})
	})
}

func (x *leaseholder) revoke(ctx context.Context) error {
	_, err := x.route.Revoke(ctx, x.id)
	x.route = nil
	if err != nil {
		return err
	}
	found, err := x.data.read(ctx, x.prefix)
	if len(found) > 0 {
		return model.Outcomes.Violated("%s has outlived the revocation of its lease", found[0].Key)
	}
	return err
}

// findLeasedKeys fails while a key or a lock of the stopped applications has not expired.
func (r *Run) findLeasedKeys(ctx context.Context) error {
	for _, d := range []*Dataset{r.Bank, r.Shop} {
		found, err := d.read(ctx, leasedPrefix)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			return fmt.Errorf("%s still has %q", d.Name, found[0].Key)
		}
	}
	return nil
}
