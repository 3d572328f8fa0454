package conn

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// A client of a large table has a loop for each of thousands of shards, and few of them have work at any moment.
// So neither a round nor an answer looks at them all.

// schedule has the next round run a loop that has new input.
func (l *loop) schedule() {
	l.dirty = true
	if !l.active {
		l.active = true
		l.r.active = append(l.r.active, l)
	}
}

// hasWork is false for a loop that nothing but schedule can give something to do.
func (l *loop) hasWork() bool {
	return l.dirty || l.busy || l.unflushed || len(l.held) > 0 || len(l.calls) > 0
}

func (r *Router) retainActive(keep func(*loop) bool) {
	r.active = slices.DeleteFunc(r.active, func(l *loop) bool {
		l.active = keep(l)
		return !l.active
	})
}

// loopOf returns and schedules the loop whose session a frame answers, if there is one.
func (r *Router) loopOf(f *wire.Frame) *loop {
	thread := message.ThreadOf(f)
	nonce := binary.BigEndian.Uint64(thread[:])
	if message.Kind(f.Kind) == message.KindReply {
		nonce = binary.BigEndian.Uint64(thread[8:])
	}
	l := r.ownerOf(nonce)
	if l != nil {
		l.schedule()
	}
	return l
}

// ownerOf searches the loops only for a session's first answer. Its nonces count up from a random
// number, so their high bits rarely change, and rarely equal those of another session.
func (r *Router) ownerOf(nonce uint64) *loop {
	owns := func(l *loop) bool {
		return l.core.Owns(nonce) || slices.ContainsFunc(l.over, func(core *session.Client) bool { return core.Owns(nonce) })
	}
	high := nonce >> 32
	if l := r.owners[high]; l != nil && owns(l) {
		return l
	}
	i := slices.IndexFunc(r.loops, owns)
	if i < 0 {
		return nil
	}
	if r.owners == nil {
		r.owners = map[uint64]*loop{}
	}
	r.owners[high] = r.loops[i]
	return r.loops[i]
}
