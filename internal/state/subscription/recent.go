package subscription

import "github.com/tagma-db/tagma/wire"

const (
	// minRecentBytes is the size of a pair below which reading and hashing it again costs less than remembering it.
	minRecentBytes   = 512
	recentEntryBytes = 256 // of the map, for each pair
)

// recentPairs remembers the pairs that the newest events have put, for subscribers that want previous
// values. The next event of such a key has that pair as its previous one, so the replica need neither
// read it from the store nor hash it again.
//
// It has two generations of half its limit each. When the young one is full, it replaces the old one.
type recentPairs struct {
	young, old           map[recentKey]recentPair
	youngBytes, oldBytes int
}

// recentKey has the topic's number, so nothing outlives a restore or a state transfer, which end all subscriptions.
type recentKey struct {
	topic uint64
	key   string
}

type recentPair struct {
	revision int64
	encoded  []byte // as Event.Previous
	digest   wire.Digest
}

// cost counts the key twice, because the pair shares its memory with the key of its event.
func (k recentKey) cost(p recentPair) int { return recentEntryBytes + 2*len(k.key) + len(p.encoded) }

func (r *recentPairs) bytes() int { return r.youngBytes + r.oldBytes }

// find returns the pair that a revision has put, if it is remembered.
func (r *recentPairs) find(k recentKey, revision int64) (recentPair, bool) {
	p, ok := r.young[k]
	if !ok {
		p, ok = r.old[k]
	}
	return p, ok && p.revision == revision
}

// replace forgets a key's pair, and remembers the given one if that is large enough.
func (r *recentPairs) replace(k recentKey, p recentPair, limit int) {
	if was, ok := r.young[k]; ok {
		r.youngBytes -= k.cost(was)
		delete(r.young, k)
	} else if was, ok := r.old[k]; ok {
		r.oldBytes -= k.cost(was)
		delete(r.old, k)
	}
	cost := k.cost(p)
	if len(p.encoded) < minRecentBytes || cost > limit/16 {
		return
	}
	if r.young == nil || r.youngBytes+cost > limit/2 {
		*r = recentPairs{young: map[recentKey]recentPair{}, old: r.young, oldBytes: r.youngBytes}
	}
	r.young[k], r.youngBytes = p, r.youngBytes+cost
}
