package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const (
	moneyPrefix    = "money/" // of all keys whose values add up to the total
	accountPrefix  = moneyPrefix + "account/"
	openingBalance = 100
)

func accountKey(n int) []byte { return fmt.Appendf(nil, "%s%07d", accountPrefix, n) }

func encodeAmount(amount int64) []byte { return strconv.AppendInt(nil, amount, 10) }

func decodeAmount(pair kv.KV) (int64, error) {
	amount, err := strconv.ParseInt(string(pair.Value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("key %q holds %q, which is no amount", pair.Key, pair.Value)
	}
	return amount, nil
}

// tellers is a worker's job: callers that transfer between random accounts until the process is
// killed. Each step reports the transfers since the last one.
type tellers struct {
	Dir               string
	Addresses         map[int]string
	Callers, Accounts int
	Period            time.Duration // of each caller
}

// transfers counts calls by their outcome.
type transfers struct {
	Committed, AcrossGroups, Unknown, NotDone int
	Failure                                   string // the last one
	Violation                                 string
}

func (t *transfers) add(more transfers) {
	t.Committed, t.AcrossGroups = t.Committed+more.Committed, t.AcrossGroups+more.AcrossGroups
	t.Unknown, t.NotDone = t.Unknown+more.Unknown, t.NotDone+more.NotDone
	t.Failure, t.Violation = cmp.Or(more.Failure, t.Failure), cmp.Or(t.Violation, more.Violation)
}

func (j *tellers) work(ctx context.Context, s steps) error {
	c, err := openBank(ctx, client.Options{Dir: j.Dir, Addresses: j.Addresses, Timeout: opTime})
	if err != nil {
		return err
	}
	defer c.Close()
	var mu sync.Mutex
	var unreported transfers
	for range j.Callers {
		go func() {
			for p := (pace{j.Period, time.Now().Add(rand.N(j.Period + 1))}); p.wait(ctx); {
				outcome := j.transfer(ctx, c)
				mu.Lock()
				unreported.add(outcome)
				mu.Unlock()
				if outcome.Committed == 0 {
					sleep(ctx, 100*time.Millisecond)
				}
			}
		}()
	}
	for err = done(s, struct{}{}); err == nil; {
		mu.Lock()
		recent := unreported
		unreported = transfers{}
		mu.Unlock()
		err = done(s, recent)
	}
	return err
}

// transfer changes two balances, which may become negative.
func (j *tellers) transfer(ctx context.Context, c bankClient) (t transfers) {
	first := rand.IntN(j.Accounts)
	keys := [][]byte{accountKey(first), accountKey((first + 1 + rand.IntN(j.Accounts-1)) % j.Accounts)}
	amount := 1 + rand.Int64N(openingBalance)
	err := c.table.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(keys...)
		if err != nil {
			return err
		}
		for i, change := range []int64{-amount, amount} {
			balance, err := decodeAmount(pairs[i])
			if err != nil {
				t.Violation = fmt.Sprintf("a transfer read %s: %v", keys[i], err)
				return err
			}
			tx.Put(keys[i], encodeAmount(balance+change))
		}
		return nil
	})
	switch {
	case client.Unknown(err):
		t.Unknown, t.Failure = 1, err.Error()
	case err != nil:
		t.NotDone, t.Failure = 1, err.Error()
	case c.groupOf(keys[0]) != c.groupOf(keys[1]):
		t.Committed, t.AcrossGroups = 1, 1
	default:
		t.Committed = 1
	}
	return t
}

// books is what one snapshot holds.
type books struct {
	accounts, total int64
	changes         int64 // of accounts, since they were opened
	corrupt         error
}

func (b *books) add(pair kv.KV) {
	amount, err := decodeAmount(pair)
	if b.total += amount; bytes.HasPrefix(pair.Key, []byte(accountPrefix)) {
		b.accounts, b.changes = b.accounts+1, b.changes+pair.Version-1
	}
	b.corrupt = cmp.Or(b.corrupt, err)
}

// check requires whole transfers, and at least those that were acknowledged before the snapshot.
func (b books) check(accounts, acknowledged int) error {
	switch want := int64(accounts); {
	case b.corrupt != nil:
		return b.corrupt
	case b.accounts != want || b.total != want*openingBalance:
		return fmt.Errorf("%d accounts hold %d in all, but %d were opened with %d", b.accounts, b.total, want, want*openingBalance)
	case b.changes%2 != 0 || b.changes/2 < int64(acknowledged):
		return fmt.Errorf("the accounts have changed %d times, after %d acknowledged transfers of two changes each", b.changes, acknowledged)
	}
	return nil
}

// readBooks reads all the money at one moment.
func (c bankClient) readBooks(ctx context.Context) (b books, _ error) {
	s, err := c.table.Snapshot(ctx)
	if err != nil {
		return b, err
	}
	err = s.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(moneyPrefix))}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			b.add(pair)
		}
		return nil
	})
	return b, err
}

const (
	tellerProcesses = 4
	clientKillPause = 5 * time.Second
)

// branches runs the tellers' processes, and sums their reports.
type branches struct {
	job          tellers // of each
	acknowledged atomic.Int64
	sum          transfers
	kills        int
}

// run kills the processes in turn, with their transfers under way, and starts others.
func (b *branches) run(ctx, transferring context.Context) (err error) {
	var workers [tellerProcesses]*worker
	defer func() {
		for _, w := range workers {
			if w != nil {
				w.close()
			}
		}
	}()
	for killed := time.Now(); sleep(transferring, 250*time.Millisecond); {
		for i := range workers {
			if workers[i] == nil {
				if workers[i], err = startWorker(ctx, nil, job{Tellers: &b.job}); err != nil {
					return err
				}
			}
			if err := b.collect(workers[i]); err != nil {
				return err
			}
		}
		if i := b.kills % len(workers); time.Since(killed) > clientKillPause {
			workers[i].close()
			workers[i], b.kills, killed = nil, b.kills+1, time.Now()
		}
	}
	return nil
}

func (b *branches) collect(w *worker) error {
	w.next()
	recent, err := report[transfers](w)
	if b.sum.add(recent); recent.Violation != "" {
		return errors.New(recent.Violation)
	}
	b.acknowledged.Store(int64(b.sum.Committed))
	return err
}
