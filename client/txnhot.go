package client

import (
	"sync"
	"time"
)

const (
	hotFor     = time.Second // after the end of a call that has met others
	maxHotKeys = 1024
)

// rivals says whom a call has met on its keys.
type rivals uint8

const (
	noRivals     rivals = iota
	localRivals         // only calls of its own connection
	remoteRivals        // others, in the keyspace
)

// hotKeys are those that a connection's updates have lately competed for. The next update waits for
// its turn before it reads one, since it would otherwise read and prepare in vain.
type hotKeys struct {
	mu    sync.Mutex
	byKey map[callerKey]hotKey // at most maxHotKeys
}

type hotKey struct {
	rivals rivals
	until  time.Time
}

// note follows an update that has written in a share.
func (h *hotKeys) note(s *share, met rivals) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, writes := range s.keys() {
		if h.byKey == nil || len(h.byKey) == maxHotKeys {
			h.byKey = map[callerKey]hotKey{}
		}
		if writes {
			h.byKey[callerKey{s.keyspace(), key}] = hotKey{met, time.Now().Add(hotFor)}
		}
	}
}

func (h *hotKeys) rivalsOf(key callerKey) rivals {
	h.mu.Lock()
	defer h.mu.Unlock()
	if k, ok := h.byKey[key]; ok && time.Now().Before(k.until) {
		return k.rivals
	}
	return noRivals
}
