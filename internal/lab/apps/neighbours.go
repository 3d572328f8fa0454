package apps

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	burstCallers  = 4
	competeBursts = 10 // how long the bank's applications run together at the end
)

// repeatAll runs steps at the same time, each without a pause until it fails or some time has passed.
func repeatAll(ctx context.Context, d time.Duration, steps ...Step) error {
	errs, end := make([]error, len(steps)), time.Now().Add(d)
	var running sync.WaitGroup
	for i, next := range steps {
		running.Go(func() {
			for more := true; more; more = errs[i] == nil && ctx.Err() == nil && time.Now().Before(end) {
				errs[i] = next(ctx)
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// inBursts returns a step in which several callers repeat a call on the bank.
func (r *Run) inBursts(call func(context.Context, *client.Table) error) Step {
	once := func(ctx context.Context) error {
		return r.Bank.WithTable(ctx, func(t *client.Table) error { return call(ctx, t) })
	}
	return func(ctx context.Context) error {
		return repeatAll(ctx, r.Burst, slices.Repeat([]Step{once}, burstCallers)...)
	}
}

func (r *Run) hotKey() Step { return r.inBursts(model.PayTill) }

// readOnlyTxns checks that transactions which only read see one moment [I21].
func (r *Run) readOnlyTxns() Step {
	return r.inBursts(func(ctx context.Context, t *client.Table) error {
		began := model.Now()
		total, err := model.ReadTills(ctx, t, r.Accounts)
		if total != 0 && !r.Bank.Lossy.Load() && !r.Bank.Ledger.RolledBack(began) {
			return model.Atomicity.Violated("a read-only transaction finds %d in tills that add up to 0", total)
		}
		return err
	})
}

// abandon locks some of the bank's money with one part of a transaction, as its coordinator or as a
// participant. If the part were ever applied, the total would be wrong. It uses the applications' key,
// as a caller that crashes behind a shared gateway does.
func (r *Run) abandon() Step {
	return func(ctx context.Context) error {
		return r.Bank.WithTable(ctx, func(t *client.Table) error {
			if _, err := t.Shards(ctx); err != nil {
				return err
			}
			key := model.AnyMoneyKey(r.Accounts)
			ops := []kv.Op{kv.Range{Interval: kv.Key(key)}, kv.Put{Key: key, Value: model.EncodeAmount(1 << 40)}}
			shard := t.ShardOf(key)
			keyspace := t.Keyspaces()[shard]
			keyspaces := slices.Insert([]string{r.Shop.Name}, rand.IntN(2), keyspace)
			if err := model.Abandon(ctx, r.client.Keyspace(keyspace), r.KeyDir, kv.Txn{Then: ops[:1+rand.IntN(2)]}, keyspaces...); err != nil {
				return errors.New(err.Error()) // any refusal of such a part is right
			}
			return nil
		})
	}
}

// compete runs the applications that share the bank's keys without their pauses, and returns
// the failures of the honest ones. On a healthy cluster there must be none.
func (r *Run) compete(ctx context.Context) error {
	var steps []Step
	for _, e := range All {
		if next := r.steps[e.Name]; next != nil && e.competes {
			steps = append(steps, func(ctx context.Context) error {
				if err := next(ctx); e.Name == abandoner {
					async.Sleep(ctx, r.Burst)
				} else if err != nil {
					return fmt.Errorf("%s: %w", e.Name, err)
				}
				return nil
			})
		}
	}
	return repeatAll(ctx, competeBursts*r.Burst, steps...)
}
