package conn

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// obstacles are the replicas' reasons for holding a keyspace's operations back, since the
// last result. They explain a timeout, and one counts only if f+1 replicas give it.
type obstacles struct {
	replies     map[int]message.ReplyStatus       // by seat: the last reply that was no outcome
	reasons     map[auth.PublicKey]control.Reason // by member of the group, or of both groups of a move
	sessionOpen bool                              // a request of the current session has executed
}

func newObstacles() obstacles {
	return obstacles{replies: map[int]message.ReplyStatus{}, reasons: map[auth.PublicKey]control.Reason{}}
}

func (o *obstacles) clear() {
	clear(o.replies)
	clear(o.reasons)
}

// forgetMove drops the refusals that would blame a move.
func (o *obstacles) forgetMove() {
	maps.DeleteFunc(o.reasons, func(_ auth.PublicKey, why control.Reason) bool {
		return why == control.NotServed || why == control.Throttled
	})
}

// concernsState reports whether a refusal is about the replica's own state, and so says nothing about the route.
func concernsState(why control.Reason) bool { return why == control.Damaged || why == control.Diverged }

// noteState takes such a refusal.
func (l *loop) noteState(from auth.PublicKey, group uint64, why control.Reason) {
	if group == l.m.Config.Group && slices.Contains(l.m.Config.Members, from) {
		l.obstacles.reasons[from] = why
	}
}

// noteRefusal takes any other refusal.
func (l *loop) noteRefusal(from auth.PublicKey, group uint64, m *control.Refusal) {
	l.s.path.Refused(from, group, m)
	l.schedule()
	seat := slices.Index(l.m.Config.Members, from)
	if seat < 0 || len(m.Keyspace) == 0 && group != l.m.Config.Group { // every keyspace gets a refusal that names none
		return
	}
	l.obstacles.reasons[from] = m.Reason
	if m.Reason == control.NotServed && group == l.m.Config.Group { // a node without the replica sends no reply
		l.noteLoss(seat)
	}
}

func countOf[K, V comparable](m map[K]V, value V) (count int) {
	for _, v := range m {
		if v == value {
			count++
		}
	}
	return count
}

// explain adds to the error of a request that has timed out. direct says that the replicas'
// reasons reach the client, which they do not through a coordinator.
func (o *obstacles) explain(e *Error, size quorum.Size, direct bool) {
	full, refused, busy := countOf(o.replies, message.NoSpace), countOf(o.replies, message.Refused), countOf(o.replies, message.Busy)
	switch weak := size.Weak(); {
	case full >= weak:
		e.Cause = control.DisksFull
		e.Next = "free disk space, add nodes, undo a removal of nodes, or delete keys and compact; see `tagma status`, and `tagma doctor` for the remedy"
	case o.explainPlacement(e, size):
	case refused >= weak && !o.sessionOpen && direct:
		e.Cause = fmt.Sprintf("%d replicas refuse to open a session, as they do if this computer's clock is ahead of theirs, or its key has used too many new keyspaces within an hour", refused)
		e.Next = "check the clock, which reads " + time.Now().UTC().Format(time.RFC3339) + "; if it is right, see `tagma doctor`"
	case full > 0:
		e.Cause += fmt.Sprintf("; %d have a full disk", full)
	case refused > 0:
		e.Cause += fmt.Sprintf("; %d refuse the request for now", refused)
	case busy > 0:
		e.Cause += fmt.Sprintf("; %d are busy", busy)
	}
}

// explainPlacement adds a cause that lies in the directory or in the stores, and reports whether there is one.
func (o *obstacles) explainPlacement(e *Error, size quorum.Size) bool {
	switch weak := size.Weak(); {
	case countOf(o.reasons, control.Damaged) >= weak:
		e.Cause += fmt.Sprintf("; the stores of %d replicas are damaged, and they execute nothing until they are repaired", countOf(o.reasons, control.Damaged))
	case countOf(o.reasons, control.Diverged) >= weak:
		e.Cause += "; the group has stopped serving, because " + control.StatesDiffer
	case countOf(o.reasons, control.NotServed)+countOf(o.reasons, control.Throttled) >= weak:
		e.Cause += "; the keyspace is moving to another group, or its group is changing members"
	case countOf(o.reasons, control.Denied) >= weak:
		e.Cause += "; the group's copy of the client policy does not allow the operation"
	default:
		return false
	}
	return true
}
