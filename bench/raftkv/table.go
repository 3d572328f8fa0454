package main

import (
	"encoding/gob"
	"errors"
	"io"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

// table implements raft.FSM.
type table struct {
	mu     sync.RWMutex
	values map[string][]byte
}

func (t *table) get(key []byte) []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.values[string(key)]
}

func (t *table) Apply(entry *raft.Log) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	key, value := split(entry.Data)
	t.values[string(key)] = value
	return nil
}

func (t *table) Snapshot() (raft.FSMSnapshot, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return snapshot(maps.Clone(t.values)), nil
}

func (t *table) Restore(r io.ReadCloser) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.values)
	return gob.NewDecoder(r).Decode(&t.values)
}

type snapshot map[string][]byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := gob.NewEncoder(sink).Encode(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (snapshot) Release() {}
