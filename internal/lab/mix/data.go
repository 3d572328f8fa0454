package mix

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// ledgerPrefix begins the keys whose every write is recorded.
const ledgerPrefix = "ledger/"

var allKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}

// store is what a keyspace and a table have in common.
type store interface {
	Put(context.Context, kv.Put) (kv.PutReply, int64, error)
	Delete(context.Context, kv.DeleteRange) (kv.DeleteReply, int64, error)
	GetStale(context.Context, []byte, time.Duration) (kv.KV, bool, error)
	RangeStale(context.Context, kv.Range, time.Duration) (kv.RangeReply, int64, error)
	Pages(context.Context, kv.Range, func(kv.RangeReply, int64) error) error
	Update(context.Context, func(*client.Tx) error) error
}

// dataset is a keyspace or a table.
type dataset struct {
	client  *client.Client
	name    string
	isTable bool
	user    string // as whom to log in, if it has users

	ledger model.Ledger
	lossy  atomic.Bool // a loss was announced, which can leave half a transaction
	opened atomic.Pointer[client.Table]
}

func (r *run) datasets() []*dataset {
	if r.runsQueue() {
		return nil
	} else if r.vault == nil {
		return []*dataset{r.bank, r.shop}
	}
	return []*dataset{r.bank, r.shop, r.vault}
}

func (r *run) rolledBack(since model.Moment) bool {
	return slices.ContainsFunc(r.datasets(), func(d *dataset) bool { return d.ledger.RolledBack(since) })
}

func (d *dataset) keyspace() *client.Client { return d.client.Keyspace(d.name) }

// withTable keeps the table open, as an application does, until a call says that it is gone.
func (d *dataset) withTable(ctx context.Context, call func(*client.Table) error) (err error) {
	table := d.opened.Load()
	if table == nil {
		if table, err = d.client.Table(ctx, d.name); err != nil {
			return err
		}
		d.opened.Store(table)
	}
	if err = call(table); errors.Is(err, client.ErrNoTable) {
		d.opened.CompareAndSwap(table, nil)
	}
	return err
}

// withKeyspace logs in again if a restore has ended the login.
func (d *dataset) withKeyspace(ctx context.Context, call func(*client.Client) error) error {
	c := d.keyspace().As(d.user)
	if err := call(c); !errors.Is(err, kv.CodeNotLoggedIn) {
		return err
	}
	if _, err := d.keyspace().Login(ctx, d.user, password); err != nil {
		return err
	}
	return call(c)
}

func (d *dataset) with(ctx context.Context, call func(store) error) error {
	if d.isTable {
		return d.withTable(ctx, func(t *client.Table) error { return call(t) })
	}
	return d.withKeyspace(ctx, func(c *client.Client) error { return call(c) })
}

// shards returns the keyspaces that hold the data.
func (d *dataset) shards(ctx context.Context) (names []string, _ error) {
	if !d.isTable {
		return []string{d.name}, nil
	}
	err := d.withTable(ctx, func(t *client.Table) error {
		shards, err := t.Shards(ctx)
		for _, s := range shards {
			names = append(names, s.Keyspace)
		}
		return err
	})
	return names, err
}

// randomKey returns one of so few ledger keys that they are often overwritten.
func (d *dataset) randomKey() string {
	return fmt.Sprintf("%s%s/%02d", ledgerPrefix, d.name, rand.IntN(32))
}

// write puts a ledger key, or deletes it if the value is empty.
func (d *dataset) write(ctx context.Context, key, value string) error {
	return d.with(ctx, func(s store) (err error) {
		end := d.ledger.Write(key, value)
		if value == "" {
			_, _, err = s.Delete(ctx, kv.DeleteRange{Interval: kv.Key([]byte(key))})
		} else {
			_, _, err = s.Put(ctx, kv.Put{Key: []byte(key), Value: []byte(value)})
		}
		end(model.OutcomeOf(err))
		return err
	})
}

func (r *run) writeAll(ctx context.Context) error {
	for _, d := range r.datasets() {
		if err := d.write(ctx, d.randomKey(), r.unique("v")); err != nil {
			return fmt.Errorf("a put to %s: %w", d.name, err)
		}
	}
	return nil
}

func collect(pairs *[]kv.KV) func(kv.RangeReply, int64) error {
	return func(page kv.RangeReply, _ int64) error {
		*pairs = append(*pairs, page.KVs...)
		return nil
	}
}

func (d *dataset) read(ctx context.Context, prefix string) (pairs []kv.KV, _ error) {
	err := d.with(ctx, func(s store) error {
		return s.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(prefix))}, collect(&pairs))
	})
	return pairs, err
}

// snapshot reads the data as of one moment.
func (d *dataset) snapshot(ctx context.Context) (pairs []kv.KV, _ error) {
	if !d.isTable {
		return d.read(ctx, ledgerPrefix)
	}
	return d.snapshotOf(ctx, []kv.Interval{allKeys})
}

// snapshotOf reads some keys of a table as of one moment.
func (d *dataset) snapshotOf(ctx context.Context, intervals []kv.Interval) (pairs []kv.KV, _ error) {
	err := d.withTable(ctx, func(t *client.Table) error {
		s, err := t.Snapshot(ctx)
		for i := 0; err == nil && i < len(intervals); i++ {
			err = s.Pages(ctx, kv.Range{Interval: intervals[i]}, collect(&pairs))
		}
		return err
	})
	return pairs, err
}

func (d *dataset) checkLedger(pairs []kv.KV, read model.Span) error {
	found := map[string]string{}
	for _, p := range pairs {
		if bytes.HasPrefix(p.Key, []byte(ledgerPrefix)) {
			found[string(p.Key)] = string(p.Value)
		}
	}
	return d.ledger.CheckAll(found, read)
}

// scan reads and checks the ledger keys through the client of via.
func (d *dataset) scan(ctx context.Context, via *dataset) error {
	called := model.Now()
	pairs, err := via.read(ctx, ledgerPrefix)
	if err != nil {
		return fmt.Errorf("a read of %s: %w", d.name, err)
	}
	return d.checkLedger(pairs, model.Since(called))
}

// judge checks what a dataset held at one moment of a span, in which so many transfers must be.
func (r *run) judge(d *dataset, pairs []kv.KV, read model.Span, transfers int64) error {
	if err := d.checkLedger(pairs, read); err != nil || d != r.bank || d.lossy.Load() {
		return err
	}
	var books model.Books
	for _, p := range pairs {
		if bytes.HasPrefix(p.Key, []byte(model.MoneyPrefix)) {
			books.Add(p)
		}
	}
	if err := books.Check(r.accounts(), int(transfers)); err != nil {
		return model.Atomicity.Violated("in a snapshot of the bank, %v", err)
	}
	return nil
}

func (r *run) audit(ctx context.Context, d *dataset) error {
	called := model.Now()
	pairs, err := d.snapshot(ctx)
	if err != nil {
		return fmt.Errorf("a snapshot of %s: %w", d.name, err)
	}
	read := model.Since(called)
	return r.judge(d, pairs, read, r.acknowledged(read))
}
