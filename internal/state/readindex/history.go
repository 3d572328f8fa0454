package readindex

import (
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
)

const (
	maxMoments = 1024 // a second or more of a busy keyspace
	maxCounts  = 64
	// A count is remembered if it has at least minCountKeys, and its bounds have at most maxRangeBounds bytes.
	minCountKeys   = 32
	maxRangeBounds = 512

	// Bytes of memory, with the slack of the slices and the map.
	historyBytes = 320
	momentBytes  = 48
	countBytes   = 96
)

// State is what a keyspace looks like between two slots.
type State struct {
	changes.Head
	Locked bool // a transaction across keyspaces holds a lock in it
}

// moment is the state from the end of a slot until the next moment.
type moment struct {
	slot     uint64
	revision int64
	locked   bool
}

// History is the recent past of one keyspace, during which the group has served it under the same access rules.
type History struct {
	keyspace []byte
	hash     wire.Digest
	head     changes.Head  // the present one
	moments  []moment      // ascending, 1 to maxMoments
	counts   []Count       // the last to change comes last; replaced and never modified, because workers read it
	changes  []*ChangeRows // likewise
	readAt   uint64        // the slot after which it was last used
	used     uint64        // Index.uses then
	written  bool          // by the running slot
	bytes    int           // as counted in the Index
}

// RevisionAfter returns the revision that a read after an executed slot would have seen. It reports false
// unless that is known, no lock could have held up such a read, and the revision is not compacted [I8].
func (h *History) RevisionAfter(slot uint64) (revision int64, ok bool) {
	later := sort.Search(len(h.moments), func(i int) bool { return h.moments[i].slot > slot })
	if later == 0 {
		return 0, false
	}
	m := h.moments[later-1]
	return m.revision, !m.locked && m.revision >= h.head.Compacted
}

// Counts returns the remembered counts. The slice never changes.
func (h *History) Counts() []Count { return h.counts }

// Changes returns the remembered changes. The slice never changes.
func (h *History) Changes() []*ChangeRows { return h.changes }

func (h *History) record(slot uint64, s State) {
	h.head = s.Head
	if n := len(h.moments); n > 0 && h.moments[n-1].revision == s.Revision && h.moments[n-1].locked == s.Locked {
		return
	}
	if len(h.moments) == maxMoments {
		h.moments = h.moments[1:]
	}
	h.moments = append(h.moments, moment{slot, s.Revision, s.Locked})
}

// WithCounts returns a list of counts that also has the learned ones, as far as they are newer and worth keeping.
// It does not modify known.
func WithCounts(known, learned []Count) []Count {
	for _, c := range learned {
		at := slices.IndexFunc(known, func(k Count) bool { return k.Key == c.Key && k.End == c.End })
		switch {
		case at >= 0 && known[at].Revision < c.Revision:
			known = slices.Concat(known[:at], known[at+1:], []Count{c})
		case at < 0 && c.Keys >= minCountKeys && len(c.Key)+len(c.End) <= maxRangeBounds:
			known = slices.Concat(known[max(len(known)+1-maxCounts, 0):], []Count{c})
		}
	}
	return known
}

func (h *History) size() int {
	size := historyBytes + len(h.keyspace) + momentBytes*len(h.moments)
	for _, c := range h.counts {
		size += countBytes + len(c.Key) + len(c.End)
	}
	for _, c := range h.changes {
		size += c.size()
	}
	return size
}
