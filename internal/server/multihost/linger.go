package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// lingerFor is how long a member's Notify waits for a client's request.
const lingerFor = second / 10

// linger holds the members' Notify requests back from a busy replica, so that they share a slot with
// the next request of a client. All members get that at about the same time, so no backup blames the
// primary for the delay.
type linger struct {
	held     []relayed // in order; at most one of each member
	until    timer
	requests [2]pbft.Ticks // when the last but one and the last request of a client came
}

type relayed struct {
	from  auth.PublicKey
	frame *wire.Frame
}

func (l *linger) holds(from auth.PublicKey) bool {
	return slices.ContainsFunc(l.held, func(x relayed) bool { return x.from == from })
}

// receiveRelayed takes another node's own request, or this one's.
func (ex *noticeExchange) receiveRelayed(from auth.PublicKey, f *wire.Frame) {
	l, now := &ex.linger, ex.clock.now
	busy := l.requests[0] != 0 && now < l.requests[0]+3*lingerFor
	lingers := busy && now >= ex.contention.anyway && !l.holds(from) && slices.Contains(ex.Config.Members, from) && ex.isNotify(f) &&
		!ex.Host.Plane().Misses(f.Digest()) // the batch that names it may have come first
	if l.held = append(l.held, relayed{from, f}); lingers {
		l.until.by(now + lingerFor)
	} else {
		ex.endLinger()
	}
}

func (ex *noticeExchange) isNotify(f *wire.Frame) bool {
	m, err := pbft.Decode(ex.cluster, f)
	if err != nil {
		return false
	}
	q, _ := m.Request()
	_, tag := control.PeekRequest(q)
	return tag == control.TagNotify
}

// receiveRequest takes a request that the replica wants.
func (ex *noticeExchange) receiveRequest(from auth.PublicKey, f *wire.Frame) (worth bool) {
	ex.linger.requests = [2]pbft.Ticks{ex.linger.requests[1], ex.clock.now}
	ex.endLinger()
	return ex.Host.Receive(ex.source(from), f)
}

func (ex *noticeExchange) endLinger() {
	held := ex.linger.held
	ex.linger.held, ex.linger.until = nil, timer{}
	for _, x := range held {
		ex.Host.Receive(host.Source{Replica: pbft.FromClient, Client: x.from}, x.frame)
	}
}
