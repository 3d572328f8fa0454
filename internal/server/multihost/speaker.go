package multihost

import (
	"cmp"
	"encoding/binary"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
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

	session  pbft.SessionID
	number   uint64
	openedAt pbft.Ticks
}

type utterance struct {
	number   uint64
	digest   wire.Digest
	next     [2]pbft.Ticks // when it may be sent again without and with its value
	request  *pbft.Request // the last that carried a long value
	carrier  *pbft.Request // the last that carried the statement
	agreedAt pbft.Ticks    // plus 1; 0: not yet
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
func (n *Node) valueDue(r *Replica, st *control.Statement) bool {
	u := r.speaker.utterance(st)
	if u.request != nil && r.Host.Plane().Holds(u.request) {
		n.clock.reached(n.clock.now + repeatAfter)
		return false
	}
	u.request = nil
	return n.statementDue(r, st)
}

// statementDue is speaker.due, but from protocol 3 on it does not repeat a statement whose request
// is pending here. The replica relays that one, and more would only add to a group's backlog.
func (n *Node) statementDue(r *Replica, st *control.Statement) bool {
	u := r.speaker.utterance(st)
	repeated := u.next[min(1, len(st.Value))] != 0
	if !r.speaker.due(&n.clock, st) {
		return false
	}
	return !repeated || !protocol.Has(r.Host.Protocol(), protocol.FlowControl) || u.carrier == nil || !r.Host.Plane().Holds(u.carrier)
}

// stepsIn reports whether this member should submit the value of an agreed statement. Each
// member before it gets the time to transfer so many bytes to the group, after a pause.
func (n *Node) stepsIn(r *Replica, st *control.Statement, turn, size int, pause pbft.Ticks) bool {
	u := r.speaker.utterance(st)
	u.agreedAt = cmp.Or(u.agreedAt, n.clock.now+1)
	at := u.agreedAt - 1 + pbft.Ticks(turn)*(turnLength+pause+pbft.Ticks(flow.Transit(size)))
	return n.clock.reached(at) && (turn == 0 || size == 0 || !n.stillArriving(at, size))
}

// stillArriving reports whether a message that is missing since some tick may be on its way
// from another node. If so, the control plane looks again soon.
func (n *Node) stillArriving(since pbft.Ticks, size int) bool {
	return n.inflow.Expects(uint64(n.clock.now), uint64(since), size) && !n.clock.reached(n.clock.now+second/10)
}

// submit sends statements to all members, as their client.
func (n *Node) submit(s *speaker, to *directory.Epoch, statements ...control.Statement) {
	q := n.request(s, to, &control.Witness{Epoch: to.Config.Epoch, Statements: statements})
	for i := range statements {
		st := &statements[i]
		if len(st.Value) > flow.MinWindow {
			s.utterance(st).request = q
		}
		if u := s.said[st.Subject]; u != nil && u.number == st.Number && u.digest == st.Digest {
			u.carrier = q
		}
	}
}

// request sends an operation and awaits no reply. Sessions are short, so that one that
// has expired is soon replaced, and they end when the clock jumps.
func (n *Node) request(s *speaker, to *directory.Epoch, op control.Op) *pbft.Request {
	jumped := max(n.clock.wall-s.session.Opened(), s.session.Opened()-n.clock.wall) > 2*int64(sessionLifetime)*tickMillis
	if s.number == 0 || n.clock.now >= s.openedAt+sessionLifetime || jumped {
		s.number, s.openedAt = 0, n.clock.now
		binary.BigEndian.PutUint64(s.session[:], uint64(n.clock.wall))
		binary.BigEndian.PutUint64(s.session[8:], n.boot<<40^uint64(op.Tag())<<32^to.Config.Epoch)
	}
	s.number++
	q := pbft.Request{Keyspace: pbft.ClusterKeyspace, Session: s.session, Number: s.number, Acked: s.number - min(s.number, sessionWindow)}
	request := pbft.NewRequest(to.Config, n.o.Signer, q, [][]byte{control.EncodeOp(to.Config.Group, op)})
	n.multicast(to.Members, to.Config.Group, &control.Relay{Request: request.Frame().Raw()})
	return request
}

// Renew asks group 0 once to rotate the node's key, inside a round. If it does, Halted
// says so as soon as all the node's groups have closed their epochs.
func (n *Node) Renew(next auth.Signer) {
	n.request(&speaker{}, n.dir.Epoch, &control.Renew{Renewal: directory.NewRenewal(n.cluster.Cluster, n.o.Signer, next)})
}
