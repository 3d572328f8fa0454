package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// maxWatchers take about 6 MiB with the longest names of keyspaces.
	maxWatchers = 4 * message.MaxWatches
	// watchTicks without a repetition show that a watcher has left. Clients repeat every 5 s.
	watchTicks = 1500
	// watchSweepTicks is how often a full list is searched for those.
	watchSweepTicks = 100
)

// watcher is a client that wants to hear once when a keyspace is beyond a version.
type watcher struct {
	client auth.PublicKey
	*message.Watch
	askedAt message.Ticks
}

type watcherID struct {
	client auth.PublicKey
	nonce  uint64
}

func (w *watcher) id() watcherID { return watcherID{w.client, w.Nonce} }

// watchList holds the watches that wait. One key may fill it. When it is full, a new watch takes the place
// of those that have left, or of the newest of a key that has more, and is refused otherwise.
type watchList struct {
	list    []*watcher // by first arrival; at most maxWatchers
	byID    map[watcherID]*watcher
	counts  admission.Table[auth.PublicKey]
	sweptAt message.Ticks

	byKeyspace map[string]waiting // spares most slots the pass over a long list
}

// waiting sums up the watches of one keyspace.
type waiting struct {
	count int
	after uint64 // none of them has a lower After
}

// put adds or repeats a watch. If the list was full, it returns the key that has lost a watch or was refused one.
func (l *watchList) put(w *watcher) (loser auth.PublicKey, full bool) {
	if old := l.byID[w.id()]; old != nil {
		l.forget(old)
		*old = *w
		l.index(old)
		return loser, false
	}
	if len(l.list) == maxWatchers && w.askedAt >= l.sweptAt+watchSweepTicks {
		l.sweptAt = w.askedAt
		l.removeFunc(func(x *watcher) bool { return w.askedAt > x.askedAt+watchTicks })
	}
	if full = len(l.list) == maxWatchers; full {
		if loser = l.takeFromHeavier(w.client); loser == w.client {
			return loser, true
		}
	}
	l.list = append(l.list, w)
	l.index(w)
	return loser, full
}

// index is the opposite of forget.
func (l *watchList) index(w *watcher) {
	if l.byID == nil {
		l.byID, l.byKeyspace = map[watcherID]*watcher{}, map[string]waiting{}
	}
	l.byID[w.id()] = w
	l.counts.Add(w.client, 1)
	k := l.byKeyspace[string(w.Keyspace)]
	if k.count++; k.count == 1 || w.After < k.after {
		k.after = w.After
	}
	l.byKeyspace[string(w.Keyspace)] = k
}

// removeDue removes the watches of a keyspace that wait for less than a version, and passes them to tell.
func (l *watchList) removeDue(keyspace []byte, version uint64, tell func(*watcher)) {
	if k, ok := l.byKeyspace[string(keyspace)]; !ok || version <= k.after {
		return
	}
	lowest := ^uint64(0)
	l.removeFunc(func(w *watcher) bool {
		if !bytes.Equal(w.Keyspace, keyspace) {
			return false
		} else if w.After >= version {
			lowest = min(lowest, w.After)
			return false
		}
		tell(w)
		return true
	})
	if k, ok := l.byKeyspace[string(keyspace)]; ok {
		l.byKeyspace[string(keyspace)] = waiting{k.count, lowest}
	}
}

// takeFromHeavier removes the newest watch of the key that must give way to a client. It returns that key, or else the client.
func (l *watchList) takeFromHeavier(client auth.PublicKey) auth.PublicKey {
	victim, ok := l.counts.Victim(client, 1)
	if !ok {
		return client
	}
	for at, w := range slices.Backward(l.list) {
		if w.client == victim {
			l.list = slices.Delete(l.list, at, at+1)
			l.forget(w)
			break
		}
	}
	return victim
}

func (l *watchList) removeFunc(gone func(*watcher) bool) {
	l.list = slices.DeleteFunc(l.list, func(w *watcher) bool {
		if !gone(w) {
			return false
		}
		l.forget(w)
		return true
	})
}

func (l *watchList) forget(w *watcher) {
	delete(l.byID, w.id())
	l.counts.Add(w.client, -1)
	if k := l.byKeyspace[string(w.Keyspace)]; k.count > 1 {
		l.byKeyspace[string(w.Keyspace)] = waiting{k.count - 1, k.after}
	} else {
		delete(l.byKeyspace, string(w.Keyspace))
	}
}

// remove forgets a watch, if it is there.
func (l *watchList) remove(id watcherID) {
	if old := l.byID[id]; old != nil {
		l.removeFunc(func(w *watcher) bool { return w == old })
	}
}
