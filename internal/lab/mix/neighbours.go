package mix

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	burstCallers = 4
	competeFor   = 3 * time.Second
)

// repeatAll runs steps at the same time, each without a pause until it fails or some time has passed.
func repeatAll(ctx context.Context, d time.Duration, steps ...step) error {
	errs, end := make([]error, len(steps)), time.Now().Add(d)
	var running sync.WaitGroup
	for i, next := range steps {
		running.Go(func() {
			for more := true; more; more = errs[i] == nil && time.Now().Before(end) {
				errs[i] = next(ctx)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// inBursts returns a step in which several callers repeat a call on the bank.
func (r *run) inBursts(call func(context.Context, *client.Table) error) step {
	once := func(ctx context.Context) error {
		return r.bank.withTable(ctx, func(t *client.Table) error { return call(ctx, t) })
	}
	return func(ctx context.Context) error {
		return repeatAll(ctx, burst, slices.Repeat([]step{once}, burstCallers)...)
	}
}

func (r *run) hotKey() step { return r.inBursts(model.PayTill) }

// readOnlyTxns checks that transactions which only read see one moment [I21].
func (r *run) readOnlyTxns() step {
	return r.inBursts(func(ctx context.Context, t *client.Table) error {
		began := model.Now()
		total, err := model.ReadTills(ctx, t, r.accounts())
		if total != 0 && !r.bank.lossy.Load() && !r.bank.ledger.RolledBack(began) {
			return model.Atomicity.Violated("a read-only transaction finds %d in tills that add up to 0", total)
		}
		return err
	})
}

// abandon locks some of the bank's money with one part of a transaction, as its coordinator or as a
// participant. If the part were ever applied, the total would be wrong. It uses the applications' key,
// as a caller that crashes behind a shared gateway does.
func (r *run) abandon() step {
	return func(ctx context.Context) error {
		return r.bank.withTable(ctx, func(t *client.Table) error {
			if _, err := t.Shards(ctx); err != nil {
				return err
			}
			key := model.AnyMoneyKey(r.accounts())
			ops := []kv.Op{kv.Range{Interval: kv.Key(key)}, kv.Put{Key: key, Value: model.EncodeAmount(1 << 40)}}
			shard := t.ShardOf(key)
			keyspace := t.Keyspaces()[shard]
			keyspaces := slices.Insert([]string{r.shop.name}, rand.IntN(2), keyspace)
			if err := model.Abandon(ctx, r.client.Keyspace(keyspace), r.path(appDir), kv.Txn{Then: ops[:1+rand.IntN(2)]}, keyspaces...); err != nil {
				return errors.New(err.Error()) // any refusal of such a part is right
			}
			return nil
		})
	}
}

// compete runs the applications that share the bank's keys without their pauses, and returns
// the failures of the honest ones. On a healthy cluster there must be none.
func (a *applications) compete(ctx context.Context) error {
	var steps []step
	for _, e := range entries {
		if next := a.steps[e.name]; next != nil && e.competes {
			steps = append(steps, func(ctx context.Context) error {
				if err := next(ctx); e.name == entryAbandon {
					launch.Sleep(ctx, burst)
				} else if err != nil {
					return fmt.Errorf("%s: %w", e.name, err)
				}
				return nil
			})
		}
	}
	return repeatAll(ctx, competeFor, steps...)
}
