package main

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/tagma-db/tagma/kv"
)

// pebbleStore is a bare Pebble store in this process, with about the memory that a node gives its own.
// It has no network, history or hashes, and so shows the limit of a store that is built on Pebble.
type pebbleStore struct{ db *pebble.DB }

func (l *lab) openPebble(s *system) error {
	o := &pebble.Options{CacheSize: 192 << 20, MemTableSize: 32 << 20}
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	db, err := pebble.Open(s.dir, o)
	if err != nil {
		return err
	}
	l.clients = append(l.clients, func() { _ = db.Close() }) // every write was synced
	s.store, s.bulk = pebbleStore{db}, pebbleStore{db}
	return nil
}

func (s pebbleStore) put(_ context.Context, _ int, p pair) error {
	return s.db.Set(p.key, p.value, pebble.Sync)
}

func (s pebbleStore) get(_ context.Context, _ int, key []byte) ([]byte, error) {
	value, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return bytes.Clone(value), closer.Close()
}

func (s pebbleStore) putAll(_ context.Context, pairs []pair) error {
	batch := s.db.NewBatch()
	for _, p := range pairs {
		if err := batch.Set(p.key, p.value, nil); err != nil {
			return errors.Join(err, batch.Close())
		}
	}
	return errors.Join(batch.Commit(pebble.Sync), batch.Close())
}

func (s pebbleStore) count(context.Context) (count int, _ error) {
	all := kv.Prefix([]byte(keyPrefix))
	rows, err := s.db.NewIter(&pebble.IterOptions{LowerBound: all.Key, UpperBound: all.End})
	if err != nil {
		return 0, err
	}
	for more := rows.First(); more; more = rows.Next() {
		count++
	}
	return count, rows.Close()
}

// deletePrefix flushes, because Pebble drops no table for a deletion that is only in memory.
func (s pebbleStore) deletePrefix(_ context.Context, prefix string) error {
	all := kv.Prefix([]byte(prefix))
	return errors.Join(s.db.DeleteRange(all.Key, all.End, pebble.Sync), s.db.Flush())
}
