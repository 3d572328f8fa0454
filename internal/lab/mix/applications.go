package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// failurePause is the least pause of a caller whose step has failed.
const failurePause = 100 * time.Millisecond

// step makes a few calls of an application, and checks their answers.
type step func(context.Context) error

// applications are the running callers.
type applications struct {
	steps   map[string]step // of one caller of each entry
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (r *run) startApplications(ctx context.Context) *applications {
	calling, cancel := context.WithCancel(ctx)
	a := &applications{steps: map[string]step{}, cancel: cancel}
	for _, e := range r.selected(application) {
		for range e.callers {
			next := r.judged(e.name, e.caller(r))
			a.steps[e.name] = next
			a.running.Go(func() {
				for least := time.Duration(0); ; {
					select {
					case <-calling.Done():
						return
					case <-r.wake[e.name]:
					case <-time.After(least + rand.N(2*e.period+1)):
					}
					err := next(calling)
					if r.note(e.name, err); err == nil {
						least = 0
					} else {
						least = failurePause
					}
				}
			})
		}
	}
	return a
}

func (a *applications) stop() {
	a.cancel()
	a.running.Wait()
}

// judged also checks a step's error.
func (r *run) judged(name string, s step) step {
	return func(ctx context.Context) error {
		defer r.begin(name)()
		called := model.Now()
		err := s(ctx)
		if r.rolledBack(called) {
			return err
		}
		return cmp.Or(model.CheckRefusal(name, err), err)
	}
}

func (r *run) anyDataset() *dataset {
	all := r.datasets()
	return all[rand.IntN(len(all))]
}

func (r *run) puts() step {
	return func(ctx context.Context) error {
		switch d := r.anyDataset(); rand.IntN(5) {
		case 0:
			return d.scan(ctx, d)
		case 1:
			return d.write(ctx, d.randomKey(), "")
		default:
			return d.write(ctx, d.randomKey(), r.unique("v"))
		}
	}
}

// updates increments a contended counter, whose value equals its version unless an update is lost or repeated.
func (r *run) updates() step {
	counter := []byte("counter")
	return func(ctx context.Context) error {
		d := r.anyDataset()
		return d.with(ctx, func(s store) error {
			key, value := d.randomKey(), r.unique("v")
			end := d.ledger.Write(key, value)
			err := s.Update(ctx, func(tx *client.Tx) error {
				pairs, err := tx.GetAll(counter)
				if err != nil {
					return err
				}
				if p := pairs[0]; p.Version > 0 && string(p.Value) != fmt.Sprint(p.Version) {
					return model.Atomicity.Violated("the counter of %s is %q after %d increments", d.name, p.Value, p.Version)
				}
				tx.Put(counter, fmt.Append(nil, pairs[0].Version+1))
				tx.Put([]byte(key), []byte(value))
				return nil
			})
			end(model.OutcomeOf(err))
			return err
		})
	}
}

// histories checks that transactions between restores are strictly serializable [I21].
func (r *run) histories() step {
	return func(ctx context.Context) error {
		return r.bank.withTable(ctx, func(t *client.Table) error {
			var keys [model.TxnKeys][]byte
			model.KeysApart(t, r.unique("history/"), keys[:])
			began := model.Now()
			calling, cancel := context.WithTimeout(ctx, cmp.Or(r.historyTime, time.Second))
			defer cancel()
			history := model.RecordTxns(ctx, calling, t, keys, cmp.Or(r.historyPause, 500*time.Millisecond), func(s model.TxnStep) {
				var groups [model.TxnKeys]uint64
				for k, key := range keys {
					groups[k] = model.GroupOf(t, key)
				}
				if s.WritesAcross(groups) {
					r.count(eventHistoryAcross)
				}
			})
			if len(history) == 0 {
				return errors.New("no call of the history has succeeded")
			}
			if !r.bank.ledger.RolledBack(began) && !porcupine.CheckOperations(model.Serial, history) {
				return model.Atomicity.Violated("a history is not strictly serializable: %+v", history)
			}
			return nil
		})
	}
}

func (r *run) snapshots() step {
	return func(ctx context.Context) error {
		if r.timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, r.timeout)
			defer cancel()
		}
		return r.audit(ctx, r.bank)
	}
}

// verifiedReads relies on a verified read having all that its client has seen.
func (r *run) verifiedReads() step {
	return func(ctx context.Context) error {
		key := r.shop.randomKey()
		called := model.Now()
		if err := r.shop.write(ctx, key, r.unique("v")); err != nil {
			return err
		}
		found, _, _, err := r.shop.keyspace().GetVerified(ctx, []byte(key), client.VerifyOptions{Receipt: true})
		if err != nil {
			return err
		}
		return r.shop.ledger.Check(key, string(found.Value), model.Since(called))
	}
}

// A read-only key works in bursts, which leave CPU time for the rest of the run.
const (
	burst    = 300 * time.Millisecond
	scanners = 4
)

// scans reads without a pause with a read-only key, abandons some reads, and tries to write.
func (r *run) scans() step {
	via := &dataset{client: r.reader, name: r.bank.name, isTable: true}
	return func(ctx context.Context) error {
		if rand.IntN(10) == 0 {
			if _, _, err := r.reader.Put(ctx, kv.Put{Key: []byte("forbidden")}); err == nil {
				return model.Revocation.Violated("a read-only key has written")
			}
		}
		bursting, cancel := context.WithTimeout(ctx, burst)
		defer cancel()
		var callers sync.WaitGroup
		defer callers.Wait()
		for range scanners {
			callers.Go(func() {
				for err := error(nil); err == nil; {
					_, err = via.read(bursting, model.MoneyPrefix)
				}
			})
		}
		callers.Go(func() {
			for err := error(nil); err == nil; {
				_, _, err = r.reader.Keyspace(r.shop.name).Txn(bursting, expensiveScan)
			}
		})
		return r.bank.scan(ctx, via)
	}
}

// expensiveScan counts, sorts and filters a keyspace so often that even a small one puts the key
// in debt. Beside writes, the client often has to order it.
var expensiveScan = kv.Txn{Then: slices.Repeat([]kv.Op{
	kv.Range{Interval: allKeys, CountOnly: true},
	kv.Range{Interval: allKeys, SortBy: kv.TargetMod, Descending: true, Limit: 1, KeysOnly: true},
	kv.Range{Interval: allKeys, MinMod: 1 << 62},
}, kv.MaxTxnOps/3)}
