package host

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// watchers are the watches that wait at a replica.
type watchers struct {
	at     *endpoint
	state  *localState
	exec   *exec.Executor
	reader *reads.Server
	local  *local.Policy
	watchList
}

// add answers at once, or when the time has come. It leaves no trace in the state.
func (ws *watchers) add(client auth.PublicKey, q *message.Watch) (worth bool) {
	_, ok := ws.exec.Machine.(machine.Reader)
	if !ok || !ws.exec.Listed(client) || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	w := &watcher{client, q, ws.at.now}
	if ws.refuse(w) {
		return true
	}
	if ws.answer(w, ws.version(q.Keyspace)) {
		ws.remove(w.id())
	} else if loser, full := ws.put(w); full {
		ws.local.Reached(control.LimitPollingWatches, loser) // it asks again after a while
	}
	return true
}

// version returns that of a keyspace, or 0 if it may not be told.
func (ws *watchers) version(keyspace []byte) uint64 {
	if ws.state.Partial || ws.exec.Deleting(keyspace) {
		return 0
	}
	return ws.reader.Version(keyspace)
}

// tell answers those who wait for a keyspace that is beyond their version.
func (ws *watchers) tell(keyspace []byte) {
	if ws.byKeyspace[string(keyspace)].count > 0 {
		version := ws.version(keyspace)
		ws.removeDue(keyspace, version, func(w *watcher) { ws.answer(w, version) })
	}
}

// answer tells a watcher of a version if that is news to it, and reports whether it is.
func (ws *watchers) answer(w *watcher, version uint64) bool {
	if version <= w.After {
		return false
	}
	// A state transfer may have brought the policy only after the watch was registered.
	if !ws.refuse(w) {
		news := message.News{Nonce: w.Nonce, Version: version}
		ws.at.outbox.ToClient(w.client, news.Frame(ws.at.cfg, ws.at.self))
	}
	return true
}

// refuse tells a watcher why it may not watch, and reports whether that is so.
func (ws *watchers) refuse(w *watcher) bool {
	reason := ws.exec.FenceRead(w.client, w.Keyspace)
	if reason == control.Denied {
		ws.exec.Observe(trail.Event{Kind: trail.Watch, Refusal: trail.Denied, Client: w.client, Keyspace: w.Keyspace})
	}
	return ws.at.refuse(w.client, w.Nonce, w.Keyspace, reason)
}

// dropRefused ends the watches that placement or policy has ruled out.
func (ws *watchers) dropRefused() { ws.removeFunc(ws.refuse) }

// review looks at every watch, after the state was replaced.
func (ws *watchers) review() {
	ws.dropRefused()
	ws.removeFunc(func(w *watcher) bool { return ws.answer(w, ws.version(w.Keyspace)) })
}
