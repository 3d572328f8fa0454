package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// watcher is a client that wants to hear once when a keyspace is beyond a version.
type watcher struct {
	client auth.PublicKey
	*pbft.Watch
}

// onWatch answers at once, or when the time has come. It leaves no trace in the state.
func (h *Host) onWatch(client auth.PublicKey, q *pbft.Watch) (worth bool) {
	reader, ok := h.o.Machine.(machine.Reader)
	if !ok || !h.listed(client) || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	if h.refuse(client, q.Nonce, q.Keyspace, h.fenceRead(client, q.Keyspace)) {
		return true
	}
	excess := 1 - pbft.MaxClientWatches
	for _, w := range h.watchers {
		if w.client == client {
			excess++
		}
	}
	h.watchers = slices.DeleteFunc(h.watchers, func(w watcher) bool {
		if w.client != client || w.Nonce != q.Nonce && excess <= 0 {
			return false
		}
		excess--
		return true
	})
	if len(h.watchers) == pbft.MaxWatches {
		h.watchers = h.watchers[1:] // it asks again after a while
	}
	h.watchers = append(h.watchers, watcher{client, q})
	h.tellOf(reader, q.Keyspace)
	return true
}

// tellWatchers looks at keyspaces that may have changed.
func (h *Host) tellWatchers(changed [][]byte) {
	if len(h.watchers) == 0 {
		return
	}
	reader := h.o.Machine.(machine.Reader) // else nobody watches
	for _, keyspace := range changed {
		h.tellOf(reader, keyspace)
	}
}

// tellOf answers those who wait for a keyspace that is beyond their version.
func (h *Host) tellOf(reader machine.Reader, keyspace []byte) {
	if h.state.partial || !slices.ContainsFunc(h.watchers, func(w watcher) bool { return bytes.Equal(w.Keyspace, keyspace) }) {
		return
	}
	var version uint64
	if t := (&tracked{store: h.rows, protocol: h.Protocol()}); !t.deleting(keyspace) {
		version = reader.Version(t.scope(keyspace, partMachine))
	}
	h.watchers = slices.DeleteFunc(h.watchers, func(w watcher) bool {
		if !bytes.Equal(w.Keyspace, keyspace) || version <= w.After {
			return false
		}
		// A state transfer may have brought the policy only after the watch was registered.
		if h.refuse(w.client, w.Nonce, keyspace, h.fenceRead(w.client, keyspace)) {
			return true
		}
		news := pbft.News{Nonce: w.Nonce, Version: version}
		h.o.Outbox.ToClient(w.client, news.Frame(h.cfg, h.self))
		return true
	})
}
