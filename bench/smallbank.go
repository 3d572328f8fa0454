package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tagma-db/tagma/internal/base/async"
)

const reportPause = time.Second // between two reports

// bankLoad is one way to run SmallBank.
type bankLoad struct {
	name       string
	hotPercent int // of the customers that are drawn from the hot ones
	reports    bool
}

var bankLoads = []bankLoad{{"uniform", 0, false}, {"uniform-report", 0, true}, {"skewed", 90, false}, {"skewed-report", 90, true}}

// smallBank runs the SmallBank benchmark on etcd, and on tables of four and of eight nodes.
func smallBank(ctx context.Context, o options, l *lab) (*report, error) {
	banks, err := l.startBanks(ctx, o)
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "percent of hot customers", yLabel: "transactions per second beside reports"}
	r.table("Load", "System", "Transactions/s", "× etcd", "p50 ms", "p99 ms", "Longest ms", "Server CPU µs/transaction", "Busiest server", "Report p50 ms")
	for _, load := range bankLoads {
		if err := load.compare(ctx, o, banks, r); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// startBanks returns etcd first.
func (l *lab) startBanks(ctx context.Context, o options) ([]*bank, error) {
	etcd, err := l.startEtcd(ctx, 3)
	if err != nil {
		return nil, err
	}
	banks := []*bank{{system: etcd}}
	for _, nodes := range []int{groupSize, 2 * groupSize} {
		for _, v := range o.variants() {
			c, err := l.startGroups(ctx, v, nodes)
			if err != nil {
				return nil, err
			}
			if _, err := l.createTables(ctx, c, c.shards(o.shards[0]), "--route-separator", "/"); err != nil {
				return nil, err
			}
			c.name = fmt.Sprintf("%s, %d nodes", c.name, nodes)
			banks = append(banks, &bank{system: c.system})
		}
	}
	return banks, parallel(len(banks), func(i int) error { return banks[i].open(ctx) })
}

func (load bankLoad) compare(ctx context.Context, o options, banks []*bank, r *report) error {
	txns, reports := make([]sample, len(banks)), make([]sample, len(banks))
	for range o.turns {
		for i, b := range banks {
			if !o.only.MatchString(load.name + "/" + b.name) {
				continue
			}
			if err := load.turn(ctx, o, b, &txns[i], &reports[i]); err != nil {
				return fmt.Errorf("%s: %s: %w", load.name, b.name, err)
			}
		}
	}
	for i, x := range txns {
		if len(x.latencies) == 0 {
			continue
		}
		reportMillis := math.NaN()
		if load.reports {
			reportMillis = reports[i].percentileMillis(50)
			r.point(banks[i].name, float64(load.hotPercent), x.rate())
		}
		r.row([]string{load.name, banks[i].name}, x.rate(), x.rate()/txns[0].rate(),
			x.percentileMillis(50), x.percentileMillis(99), x.percentileMillis(100), x.cpuMicros(), x.busiestMicros(), reportMillis)
	}
	return nil
}

func (load bankLoad) turn(ctx context.Context, o options, b *bank, txns, reports *sample) error {
	calling, stop := context.WithCancel(ctx)
	var reporting errgroup.Group
	reporting.Go(func() (err error) {
		for more := load.reports; more; more = err == nil && async.Sleep(calling, reportPause) {
			began := time.Now()
			_, err = b.report(ctx)
			reports.latencies = append(reports.latencies, time.Since(began))
		}
		return err
	})
	err := txns.measure(b.system, o.callers, o.turn, func(caller int) error {
		first, second := load.customer(), load.customer()
		for second == first {
			second = load.customer()
		}
		deposited, err := b.accounts.transact(ctx, caller, randomBankTxn(first, second))
		b.money.Add(deposited)
		return err
	})
	stop()
	if err := errors.Join(err, reporting.Wait()); err != nil {
		return err
	}
	return b.audit(ctx)
}

func (load bankLoad) customer() int {
	if rand.IntN(100) < load.hotPercent {
		return rand.IntN(hotCustomers)
	}
	return rand.IntN(customers)
}

// bank is a system that holds SmallBank's accounts.
type bank struct {
	*system
	money atomic.Int64 // that it must hold after the acknowledged transactions
}

func (b *bank) open(ctx context.Context) error {
	var pairs []pair
	for customer := range customers {
		for _, key := range []string{checking(customer), savings(customer)} {
			pairs = append(pairs, pair{[]byte(key), account{openingBalance, openingBalance}.encode()})
			b.money.Add(openingBalance)
		}
	}
	return b.accounts.load(ctx, pairs)
}

// report returns the bank's money, and fails if it has seen half a transaction.
func (b *bank) report(ctx context.Context) (int64, error) {
	values, err := b.accounts.readAccounts(ctx)
	if err != nil {
		return 0, err
	}
	accounts, err := decodeAccounts(values)
	sum := total(accounts)
	if err == nil && (len(accounts) != 2*customers || sum.balance != sum.deposited) {
		err = fmt.Errorf("a report finds %d in %d accounts, but %d was deposited in %d", sum.balance, len(accounts), sum.deposited, 2*customers)
	}
	return sum.balance, err
}

// audit fails if a deposit was lost or repeated. No transaction may be under way.
func (b *bank) audit(ctx context.Context) error {
	money, err := b.report(ctx)
	if err == nil && money != b.money.Load() {
		err = fmt.Errorf("the bank holds %d, but the acknowledged transactions leave %d", money, b.money.Load())
	}
	return err
}
