package multihost

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// messenger sends a node's control messages, and the requests that it makes as a client of a group.
type messenger struct {
	driver  Driver
	signer  auth.Signer
	key     auth.PublicKey
	cluster *message.Config
	boot    uint64
	clock   *clock
	limiter limiter

	// loopback handles a packet that the node sends to itself, before send returns.
	loopback func(control.Packet)
}

// reply answers over the link that asked.
func (m *messenger) reply(to auth.PublicKey, p control.Packet) {
	f := p.Frame(m.cluster.Cluster)
	m.limiter.charge(m.clock.now, to, f)
	m.driver.Reply(to, f)
}

// send sends to a node, which may be this one.
func (m *messenger) send(to placement.Node, p control.Packet) {
	if to.Key != m.key {
		m.driver.Send(to, p.Frame(m.cluster.Cluster))
		return
	}
	m.loopback(p)
}

func (m *messenger) multicast(to *placement.Configuration, about uint64, body control.Message) {
	p := control.Packet{Group: about, Body: body}
	f := p.Frame(m.cluster.Cluster)
	for _, member := range to.Nodes {
		if member.Key == m.key {
			m.send(member, p)
		} else {
			m.driver.Send(member, f)
		}
	}
}

// submit sends statements to all members, as their client.
func (m *messenger) submit(s *speaker, to *directory.Epoch, statements ...control.Statement) {
	q := m.request(s, to, &control.Witness{Epoch: to.Config.Epoch, Statements: statements})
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
func (m *messenger) request(s *speaker, to *directory.Epoch, op control.Op) *message.Request {
	jumped := max(m.clock.wall-s.session.Opened(), s.session.Opened()-m.clock.wall) > 2*int64(sessionLifetime)*tickMillis
	if s.number == 0 || m.clock.now >= s.openedAt+sessionLifetime || jumped {
		s.number, s.openedAt = 0, m.clock.now
		binary.BigEndian.PutUint64(s.session[:], uint64(m.clock.wall))
		binary.BigEndian.PutUint64(s.session[8:], m.boot<<40^uint64(op.Tag())<<32^to.Config.Epoch)
	}
	s.number++
	q := message.Request{Keyspace: pbft.ClusterKeyspace, Session: s.session, Number: s.number, Acked: s.number - min(s.number, sessionWindow)}
	request := message.NewRequest(to.Config, m.signer, q, [][]byte{control.EncodeOp(to.Config.Group, op)})
	m.multicast(to.Members, to.Config.Group, &control.Relay{Request: request.Frame().Raw()})
	return request
}

// Each key may cause limitBytes of control traffic a second. A message counts for at
// least limitFloor, because a short one can ask for a signature check or a scan.
const (
	limitBytes = 128 << 20
	limitFloor = 16 << 10
)

// limiter is the rate limit on control messages.
type limiter struct {
	since message.Ticks
	spent map[auth.PublicKey]int // by the keys that were heard since then
}

func (l *limiter) charge(now message.Ticks, key auth.PublicKey, f *wire.Frame) (allowed bool) {
	if l.spent == nil || now >= l.since+second {
		l.since, l.spent = now, map[auth.PublicKey]int{}
	}
	allowed = l.spent[key] < limitBytes
	l.spent[key] = min(l.spent[key]+max(len(f.Raw()), limitFloor), limitBytes)
	return allowed
}
