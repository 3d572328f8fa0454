package message

import "github.com/tagma-db/tagma/internal/base/wire"

// TentativeBase is the number after which a session starts to count if it accepts Tentative replies.
// Replicas of every release let a session start at any number, and their clients start at 1.
const TentativeBase = 1 << 48

// AcceptsTentative reports whether the request's client understands Tentative replies.
func (q *Request) AcceptsTentative() bool { return q.Number > TentativeBase }

// IsTentative reports whether a frame is a Tentative reply, without decoding the rest.
func IsTentative(f *wire.Frame) bool {
	const status = len(SessionID{}) + 3*8
	return Kind(f.Kind) == KindReply && len(f.Body) > status && ReplyStatus(f.Body[status]) == Tentative
}
