package multihost

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	repeatAfter     = second
	turnLength      = second / 2 // that each member leaves to the one before it to submit a long value
	sessionLifetime = 10 * second
	sessionWindow   = 16 // requests that a new one does not supersede
)

// speaker paces a node's statements in one epoch of a group.
type speaker struct {
	said map[control.Subject]*utterance // the last of each subject

	session  message.SessionID
	number   uint64
	openedAt message.Ticks
}

type utterance struct {
	number   uint64
	digest   wire.Digest
	next     [2]message.Ticks // when it may be sent again without and with its value
	request  *message.Request // the last that carried a long value
	carrier  *message.Request // the last that carried the statement
	agreedAt message.Ticks    // plus 1; 0: not yet
}

func (s *speaker) utterance(st *control.Statement) *utterance {
	if s.said == nil {
		s.said = map[control.Subject]*utterance{}
	}
	if u := s.said[st.Subject]; u == nil || u.number != st.Number || u.digest != st.Digest {
		s.said[st.Subject] = &utterance{number: st.Number, digest: st.Digest}
	}
	return s.said[st.Subject]
}

// due reports whether to submit a statement now, and assumes that it is.
func (s *speaker) due(c *clock, st *control.Statement) bool {
	next := &s.utterance(st).next[min(1, len(st.Value))]
	if !c.reached(*next) {
		return false
	}
	*next = c.now + repeatAfter
	c.reached(*next)
	return true
}

// valueDue is speaker.due for a statement with its value. That is not submitted again while
// its request is pending here, because the members that lack the request fetch it.
func (s *speaker) valueDue(c *clock, h *host.Host, st *control.Statement) bool {
	u := s.utterance(st)
	if u.request != nil && h.Plane().Holds(u.request) {
		c.reached(c.now + repeatAfter)
		return false
	}
	u.request = nil
	return s.statementDue(c, h, st)
}

// statementDue is speaker.due, but from protocol 3 on it does not repeat a statement whose request
// is pending here. The replica relays that one, and more would only add to a group's backlog.
func (s *speaker) statementDue(c *clock, h *host.Host, st *control.Statement) bool {
	u := s.utterance(st)
	repeated := u.next[min(1, len(st.Value))] != 0
	if !s.due(c, st) {
		return false
	}
	return !repeated || !protocol.Has(h.Protocol(), protocol.FlowControl) || u.carrier == nil || !h.Plane().Holds(u.carrier)
}

// stepsIn reports whether this member should submit the value of an agreed statement. Each
// member before it gets the time to transfer so many bytes to the group.
func (s *speaker) stepsIn(e *env, st *control.Statement, turn, size int) bool {
	u := s.utterance(st)
	u.agreedAt = cmp.Or(u.agreedAt, e.clock.now+1)
	at := u.agreedAt - 1 + message.Ticks(turn)*(turnLength+message.Ticks(flow.Transit(size)))
	return e.clock.reached(at) && (turn == 0 || !e.stillArriving(at, size))
}

// Renew asks group 0 once to rotate the node's key, inside a round. Once its members have allowed that, Halted
// says so as soon as all the node's groups have closed their epochs.
func (n *Node) Renew(next auth.Signer) {
	n.out.request(&speaker{}, n.dir.Epoch, &control.Renew{Renewal: directory.NewRenewal(n.cluster.Cluster, n.o.Signer, next)})
}
