package model

import (
	"errors"
	"hash/crc32"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// Mirror holds the keys as a watch has described them.
type Mirror map[string]KeyState

// KeyState identifies one version of a key.
type KeyState struct {
	Mod, Version int64
	Checksum     uint32 // CRC-32 of the value
}

// StateOf returns what a Mirror keeps of a key.
func StateOf(pair kv.KV) KeyState {
	return KeyState{pair.Mod, pair.Version, crc32.ChecksumIEEE(pair.Value)}
}

// Apply fails if an event of a key is missing or repeated.
func (m Mirror) Apply(r client.Revision) error {
	for _, e := range r.Events {
		before, existed := m[string(e.KV.Key)]
		if e.Deleted && !existed || !e.Deleted && e.KV.Version != before.Version+1 {
			return Watches.Violated("a watch's event for %q in revision %d does not follow version %d", e.KV.Key, r.Number, before.Version)
		}
		m[string(e.KV.Key)] = StateOf(e.KV)
		if e.Deleted {
			delete(m, string(e.KV.Key))
		}
	}
	return nil
}

// CheckWatchEnd requires that a watch which has ended by itself says how to go on.
func CheckWatchEnd(err error) error {
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Next == "" {
		return Watches.Violated("a watch has ended without a next step: %v", err)
	}
	return nil
}
