package admission

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// Key is the public key that a connection has proven.
type Key = [32]byte

// Rank is how soon the frames of a connection are taken.
type Rank uint8

// Ranks, from the first to be served.
const (
	Preferred Rank = iota // of a key that Queue.Prefer names
	Ordinary              // of any other key
	Wasteful              // most of its frames were useless; see Line.Judge
	Ranks
)

// A connection's waste rises by one for each useless frame, and falls for each useful one.
const (
	// WasteLimit is the waste above which a connection is wasteful. It may then have only as many frames
	// waiting, because reading them costs time too. It is twice the burst of repeats that one session can send.
	WasteLimit = 16
	// MaxWaste lets a connection recover after a dozen useful frames, whatever it has done before.
	MaxWaste = 64
	// usefulWeight allows a client to ask again a few times. A replica has no need to, so its frames weigh 1.
	usefulWeight = 4
)

// Queue holds the frames of all connections. Within a rank, keys take turns, and so do the
// connections of one key, so that a flood delays only its sender (T4).
type Queue[T any] struct {
	size    func(T) int
	prefer  func(Key) bool                     // nil: none
	sources map[Key]*source[T]                 // those with an open line or a frame
	turns   [Ranks]Turns[*source[T], *Line[T]] // lines with a frame, each once in all, unless their key is held
}

// source is what waits of one key.
type source[T any] struct {
	key   Key
	base  Rank
	bytes int        // of all its frames; the driver bounds it
	lines []*Line[T] // that are open
	held  bool
	kept  []*Line[T] // those with a frame, while it is held
}

// Line is the frames of one connection, oldest first.
type Line[T any] struct {
	source *source[T]
	frames flow.FIFO[T]
	waste  int // 0 to MaxWaste
}

// NewQueue returns a Queue of frames that count for so many bytes, which must be positive.
func NewQueue[T any](size func(T) int) *Queue[T] {
	return &Queue[T]{size: size, sources: map[Key]*source[T]{}}
}

// Open returns the line of a new connection. Close must follow.
func (q *Queue[T]) Open(key Key) *Line[T] {
	s := q.sources[key]
	if s == nil {
		s = &source[T]{key: key, base: q.rankOf(key)}
		q.sources[key] = s
	}
	l := &Line[T]{source: s}
	s.lines = append(s.lines, l)
	return l
}

// Close ends a line. Its frames stay.
func (q *Queue[T]) Close(l *Line[T]) {
	l.source.lines = slices.DeleteFunc(l.source.lines, func(other *Line[T]) bool { return other == l })
	q.forget(l.source)
}

func (q *Queue[T]) forget(s *source[T]) {
	if len(s.lines) == 0 && s.bytes == 0 {
		delete(q.sources, s.key)
	}
}

// Push adds a frame to a line.
func (q *Queue[T]) Push(l *Line[T], frame T) {
	l.frames.Push(frame)
	l.source.bytes += q.size(frame)
	if l.Len() == 1 {
		q.enlist(l)
	}
}

// Waiting reports whether a key has a turn in a rank.
func (q *Queue[T]) Waiting(rank Rank) bool { return q.turns[rank].Len() > 0 }

// Pop removes the next frame of a rank.
func (q *Queue[T]) Pop(rank Rank) (frame T, ok bool) {
	if !q.Waiting(rank) {
		return frame, false
	}
	l := q.turns[rank].Pop()
	frame = l.frames.Pop()
	l.source.bytes -= q.size(frame)
	if l.Len() > 0 {
		q.enlist(l)
	}
	q.forget(l.source)
	return frame, true
}

// enlist gives a line with a frame its turn, unless its key is held.
func (q *Queue[T]) enlist(l *Line[T]) {
	if s := l.source; s.held {
		s.kept = append(s.kept, l)
	} else {
		q.turns[l.Rank()].Push(s, l)
	}
}

// Hold keeps back the frames of a key, or lets them go. It is forgotten with the key's last line and frame.
func (q *Queue[T]) Hold(key Key, held bool) {
	if s := q.sources[key]; s != nil && s.held != held {
		s.held = held
		q.relist(s)
	}
}

// Prefer names the keys whose frames are Preferred, including those that wait already. A key that becomes Preferred
// is no longer held or wasteful: its votes were useless only because the node did not know it as a member.
func (q *Queue[T]) Prefer(preferred func(Key) bool) {
	q.prefer = preferred
	for _, key := range slices.SortedFunc(maps.Keys(q.sources), func(a, b Key) int { return bytes.Compare(a[:], b[:]) }) {
		s := q.sources[key]
		if q.rankOf(key) == s.base {
			continue
		}
		s.base = q.rankOf(s.key)
		if s.base == Preferred {
			s.held = false
			for _, l := range s.lines {
				l.waste = 0
			}
		}
		q.relist(s)
	}
}

func (q *Queue[T]) rankOf(key Key) Rank {
	if q.prefer != nil && q.prefer(key) {
		return Preferred
	}
	return Ordinary
}

// relist gives the lines of a key new turns, in their present ranks.
func (q *Queue[T]) relist(s *source[T]) {
	waiting := s.kept
	s.kept = nil
	for rank := range Ranks {
		for range len(q.turns[rank].Of(s)) {
			waiting = append(waiting, q.turns[rank].Remove(s, 0))
		}
	}
	for _, l := range waiting {
		q.enlist(l)
	}
}

// Len counts the frames that wait in the line.
func (l *Line[T]) Len() int { return l.frames.Len() }

// KeyBytes is the size of the frames that wait in all lines of its key.
func (l *Line[T]) KeyBytes() int { return l.source.bytes }

// Held reports whether its key is held.
func (l *Line[T]) Held() bool { return l.source.held }

// Rank returns the rank in which the line gets its next turn.
func (l *Line[T]) Rank() Rank {
	if l.waste > WasteLimit {
		return Wasteful
	}
	return l.source.base
}

// Full reports whether the line is too wasteful to take another frame.
func (l *Line[T]) Full() bool { return l.Rank() == Wasteful && l.Len() >= WasteLimit }

// Judge tells whether a frame of the line was useful.
func (l *Line[T]) Judge(useful bool) {
	switch {
	case !useful:
		l.waste = min(l.waste+1, MaxWaste)
	case l.source.base == Preferred:
		l.waste = max(l.waste-1, 0)
	default:
		l.waste = max(l.waste-usefulWeight, 0)
	}
}

// Preferred reports whether its key is, even if the line is wasteful.
func (l *Line[T]) Preferred() bool { return l.source.base == Preferred }
