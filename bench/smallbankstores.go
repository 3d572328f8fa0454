package main

import (
	"cmp"
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// bankStore is the client of a system with serializable read-modify-write transactions.
type bankStore interface {
	load(ctx context.Context, pairs []pair) error
	// transact retries until the transaction commits, and returns the money that it has added.
	transact(ctx context.Context, caller int, t bankTxn) (deposited int64, _ error)
	// readAccounts returns the values of all accounts at one moment.
	readAccounts(ctx context.Context) ([][]byte, error)
}

func (e *etcdStore) load(ctx context.Context, pairs []pair) error {
	for batch := range slices.Chunk(pairs, kv.MaxTxnOps) {
		if err := e.putAll(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func (e *etcdStore) transact(ctx context.Context, caller int, t bankTxn) (deposited int64, err error) {
	_, err = concurrency.NewSTM(e[caller%len(e)], func(tx concurrency.STM) error {
		var values [][]byte
		for _, key := range t.keys {
			values = append(values, []byte(tx.Get(key)))
		}
		writes, added, err := t.run(values)
		for _, w := range writes {
			tx.Put(string(w.key), string(w.value))
		}
		deposited = added
		return err
	}, concurrency.WithAbortContext(ctx), concurrency.WithIsolation(concurrency.Serializable), concurrency.WithPrefetch(t.keys...))
	return deposited, err
}

func (e *etcdStore) readAccounts(ctx context.Context) (values [][]byte, _ error) {
	reply, err := e[0].Get(ctx, customerPrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	for _, p := range reply.Kvs {
		values = append(values, p.Value)
	}
	return values, nil
}

// tableBank is one Go client, which all callers share.
type tableBank struct{ table *client.Table }

func (b tableBank) load(ctx context.Context, pairs []pair) error {
	var puts []kv.Put
	for _, p := range pairs {
		puts = append(puts, kv.Put{Key: p.key, Value: p.value})
	}
	return cmp.Or(b.table.PutAll(ctx, puts)...)
}

func (b tableBank) transact(ctx context.Context, _ int, t bankTxn) (deposited int64, err error) {
	var keys [][]byte
	for _, key := range t.keys {
		keys = append(keys, []byte(key))
	}
	err = b.table.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(keys...)
		if err != nil {
			return err
		}
		writes, added, err := t.run(appendValues(nil, pairs))
		for _, w := range writes {
			tx.Put(w.key, w.value)
		}
		deposited = added
		return err
	})
	return deposited, err
}

func (b tableBank) readAccounts(ctx context.Context) (values [][]byte, _ error) {
	snapshot, err := b.table.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	err = snapshot.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(customerPrefix))}, func(page kv.RangeReply, _ int64) error {
		values = appendValues(values, page.KVs)
		return nil
	})
	return values, err
}

func appendValues(values [][]byte, pairs []kv.KV) [][]byte {
	for _, p := range pairs {
		values = append(values, p.Value)
	}
	return values
}
