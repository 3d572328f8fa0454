package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host/internal/exec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// watcher is a client that wants to hear once when a keyspace is beyond a version.
type watcher struct {
	client auth.PublicKey
	*pbft.Watch
}

// watchers are the watches that wait at a replica.
type watchers struct {
	at    *endpoint
	state *localState
	exec  *exec.Executor
	list  []watcher // by arrival, at most pbft.MaxWatches
}

// add answers at once, or when the time has come. It leaves no trace in the state.
func (ws *watchers) add(client auth.PublicKey, q *pbft.Watch) (worth bool) {
	_, ok := ws.exec.Machine.(machine.Reader)
	if !ok || !ws.exec.Listed(client) || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	if ws.refuse(watcher{client, q}) {
		return true
	}
	excess := 1 - pbft.MaxClientWatches
	for _, w := range ws.list {
		if w.client == client {
			excess++
		}
	}
	ws.list = slices.DeleteFunc(ws.list, func(w watcher) bool {
		if w.client != client || w.Nonce != q.Nonce && excess <= 0 {
			return false
		}
		excess--
		return true
	})
	if len(ws.list) == pbft.MaxWatches {
		ws.list = ws.list[1:] // it asks again after a while
	}
	ws.list = append(ws.list, watcher{client, q})
	ws.tell(q.Keyspace)
	return true
}

// tell answers those who wait for a keyspace that is beyond their version.
func (ws *watchers) tell(keyspace []byte) {
	if ws.state.Partial || !slices.ContainsFunc(ws.list, func(w watcher) bool { return bytes.Equal(w.Keyspace, keyspace) }) {
		return
	}
	var version uint64
	if !ws.exec.Deleting(keyspace) {
		version = ws.exec.Version(keyspace)
	}
	ws.list = slices.DeleteFunc(ws.list, func(w watcher) bool {
		if !bytes.Equal(w.Keyspace, keyspace) || version <= w.After {
			return false
		}
		// A state transfer may have brought the policy only after the watch was registered.
		if ws.refuse(w) {
			return true
		}
		news := pbft.News{Nonce: w.Nonce, Version: version}
		ws.at.outbox.ToClient(w.client, news.Frame(ws.at.cfg, ws.at.self))
		return true
	})
}

// refuse tells a watcher why it may not watch, and reports whether that is so.
func (ws *watchers) refuse(w watcher) bool {
	reason := ws.exec.FenceRead(w.client, w.Keyspace)
	if reason == control.Denied {
		ws.exec.Observe(trail.Event{Kind: trail.Watch, Refusal: trail.Denied, Client: w.client, Keyspace: w.Keyspace})
	}
	return ws.at.refuse(w.client, w.Nonce, w.Keyspace, reason)
}

// dropRefused ends the watches that placement or policy has ruled out.
func (ws *watchers) dropRefused() { ws.list = slices.DeleteFunc(ws.list, ws.refuse) }

// review looks at every watch, after the state was replaced.
func (ws *watchers) review() {
	ws.dropRefused()
	for _, w := range slices.Clone(ws.list) {
		ws.tell(w.Keyspace)
	}
}
