package node

import (
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/transport"
)

// sampleEvery bounds how often the links are read, since any client may ask for their traffic.
const sampleEvery = 100 * time.Millisecond

// slowestClients is the lowest rate, in bytes per second, at which waiting for clients counts
// in full as busy time. A client that trickles bytes is not short of bandwidth.
const slowestClients = 16 << 10

// countedLink is the part of a transport.Link that a trafficMeter reads.
type countedLink interface {
	Key() transport.Key
	Traffic() transport.Traffic
}

// trafficMeter sums up the links' counters by peer. Each node that shares a group with this
// one is a peer, and so are all other nodes together, and all clients together. It is safe
// for concurrent use, and classify must be called first.
type trafficMeter struct {
	mu        sync.Mutex
	peerOf    map[transport.Key]int // for the keys of members
	nodes     nodeIndex
	totals    map[int]*peerTotal                // by peer; a node that is no longer one keeps its entry
	peers     []int                             // the present ones, ascending
	counted   map[countedLink]transport.Traffic // of each connected link: what is in the totals
	sampledAt time.Time
	sample    []control.PeerTraffic
}

type peerTotal struct {
	control.PeerTraffic
	busyOut, busyIn busyTime
}

// busyTime is how long a peer's connections have waited for the network since the last sample.
type busyTime struct {
	longest   time.Duration // of one connection; a sum would grow with the number of clients
	explained time.Duration // the sum, each as far as its bytes would take at slowestClients
}

func (b *busyTime) add(busy time.Duration, bytes uint64) {
	b.longest = max(b.longest, busy)
	b.explained += min(busy, time.Duration(bytes)*(time.Second/slowestClients))
}

// take returns the busy time in microseconds, and starts anew.
func (b *busyTime) take(peer int) uint64 {
	busy := b.longest
	if peer == control.Clients {
		busy = min(busy, b.explained)
	}
	*b = busyTime{}
	return uint64(busy.Microseconds())
}

// classify sets the peers. The counters of a node that becomes one again continue where they were.
func (m *trafficMeter) classify(members []*peer, dir *directory.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.totals == nil {
		m.totals = map[int]*peerTotal{}
	}
	m.peerOf, m.peers = map[transport.Key]int{}, nil
	keep := func(id int) {
		m.peers = append(m.peers, id)
		if m.totals[id] == nil {
			m.totals[id] = &peerTotal{PeerTraffic: control.PeerTraffic{Peer: id}}
		}
	}
	keep(control.Clients)
	keep(control.OtherNodes)
	m.nodes.set(dir.Nodes)
	for _, x := range members {
		if x.dialed != nil && x.id >= 0 {
			m.peerOf[x.key] = x.id
			keep(x.id)
		}
	}
	slices.Sort(m.peers)
	m.peers = slices.Compact(m.peers) // a node may have two keys while it rotates
}

// began starts counting a connected link, unless it is counted already. A dialed link
// brings the counters of its earlier connections, which are in the totals.
func (m *trafficMeter) began(l countedLink) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.counted == nil {
		m.counted = map[countedLink]transport.Traffic{}
	}
	if _, known := m.counted[l]; !known {
		m.counted[l] = l.Traffic()
	}
}

// ended counts the rest of a link whose connection is over.
func (m *trafficMeter) ended(l countedLink) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count(l)
	delete(m.counted, l)
}

// count adds what a link has carried since it was last counted. The caller holds m.mu.
func (m *trafficMeter) count(l countedLink) {
	id, member := m.peerOf[l.Key()]
	if !member {
		id = control.Clients
		if node := m.nodes.find(l.Key()); node != nil && node.Key == l.Key() {
			id = control.OtherNodes
		}
	}
	t, was, is := m.totals[id], m.counted[l], l.Traffic()
	m.counted[l] = is
	add := func(f *control.Flow, busy *busyTime, was, is transport.Direction) {
		f.Bytes += is.Bytes - was.Bytes
		f.WaitMicros = max(f.WaitMicros, uint64(is.Wait.Microseconds()))
		busy.add(is.Busy-was.Busy, is.Bytes-was.Bytes)
	}
	add(&t.Out, &t.busyOut, was.Out, is.Out)
	add(&t.In, &t.busyIn, was.In, is.In)
	t.RetransmittedBytes += is.Retransmitted - was.Retransmitted
	t.DroppedFrames += is.Dropped - was.Dropped
	t.QueuedBytes += uint64(is.Queued)
}

// read returns the totals by ascending peer, and when they were taken. The caller must not change them.
func (m *trafficMeter) read(now time.Time) ([]control.PeerTraffic, time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Sub(m.sampledAt) < sampleEvery {
		return m.sample, m.sampledAt
	}
	for l := range m.counted {
		m.count(l)
	}
	m.sample, m.sampledAt = nil, now
	for _, id := range m.peers {
		t := m.totals[id]
		t.Out.BusyMicros += t.busyOut.take(id)
		t.In.BusyMicros += t.busyIn.take(id)
		m.sample = append(m.sample, t.PeerTraffic)
		t.Out.WaitMicros, t.In.WaitMicros, t.QueuedBytes = 0, 0, 0
	}
	return m.sample, now
}

func (n *Node) reportLinks() *control.Links {
	peers, at := n.peers.traffic.read(time.Now())
	delay := time.Duration(n.core.CPUDelay()) * tick
	return &control.Links{UptimeMillis: at.Sub(n.began).Milliseconds(), CPUDelayMillis: uint64(delay.Milliseconds()), Peers: peers}
}
