package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
)

// versionBytes begin each value of a dataset, so that a reader can check an overwritten one.
const versionBytes = 8

// dataset says which keys a store has. It is saved beside the store, for the next run.
type dataset struct {
	Nodes, ValueBytes int
	Shards            int
	Keys              int  // the keys with lower numbers exist
	Sorted            int  // the keys with lower numbers ascend
	Interrupted       bool // inserts were interrupted, so keys with higher numbers may exist too
}

// loadDataset returns an empty dataset if the file does not exist.
func loadDataset(path string, o volumeOptions) (dataset, error) {
	d := dataset{Nodes: o.nodes, ValueBytes: o.value, Shards: o.shards}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	} else if err == nil {
		err = json.Unmarshal(text, &d)
	}
	if err == nil && (d.Nodes != o.nodes || d.ValueBytes != o.value || d.Shards != o.shards) {
		err = fmt.Errorf("%s describes a store of -nodes %d -value %d -shards %d; pass those, or another -dir", path, d.Nodes, d.ValueBytes, d.Shards)
	}
	return d, err
}

func (d dataset) save(path string) error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// key returns the i-th key. The sorted keys divide the key space into equal parts, and each lies at a random
// place in its part. So a fill sorts nothing, and later random keys fall evenly between its keys.
func (d dataset) key(i int) []byte {
	id := keyID(i)
	if i < d.Sorted {
		part := math.MaxUint64 / uint64(d.Sorted)
		binary.BigEndian.PutUint64(id[:], uint64(i)*part+binary.BigEndian.Uint64(id[:])%part)
	}
	return keyWithID(id)
}

func (d dataset) value(key []byte, version uint64) []byte {
	value := sizedValueOf(key, version, d.ValueBytes)
	binary.BigEndian.PutUint64(value, version^binary.BigEndian.Uint64(key[len(key)-versionBytes:])) // zeros would compress
	return value
}

func (d dataset) pair(i int, version uint64) pair {
	key := d.key(i)
	return pair{key, d.value(key, version)}
}

func (d dataset) checkValue(key, value []byte) error {
	if len(value) == d.ValueBytes && len(key) >= versionBytes {
		version := binary.BigEndian.Uint64(value) ^ binary.BigEndian.Uint64(key[len(key)-versionBytes:])
		if bytes.Equal(value, d.value(key, version)) {
			return nil
		}
	}
	return fmt.Errorf("key %q is missing or has a wrong value", key)
}

func (d dataset) checkCount(found int) error {
	if found < d.Keys || found > d.Keys && !d.Interrupted {
		return fmt.Errorf("found %d keys", found)
	}
	return nil
}

// txnKeys keeps a transaction within the default limits of Tagma and etcd.
func (d dataset) txnKeys() int { return max(min(txnSize, 1<<20/d.ValueBytes), 1) }
