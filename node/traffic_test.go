package node

import (
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/transport"
)

type fakeLink struct {
	key     transport.Key
	traffic transport.Traffic
}

func (l *fakeLink) Key() transport.Key         { return l.key }
func (l *fakeLink) Traffic() transport.Traffic { return l.traffic }

func (l *fakeLink) carry() {
	l.traffic.Out.Bytes += 100
	l.traffic.Out.Busy += time.Millisecond
	l.traffic.Retransmitted += 10
	l.traffic.Dropped++
}

func TestTrafficIsSummedByABoundedSetOfPeers(t *testing.T) {
	dir := &directory.Snapshot{Nodes: []*directory.Node{{}, {}, {}}}
	var links []*fakeLink // to a member, two other nodes, and 97 clients
	var m trafficMeter
	for i := range 100 {
		if links = append(links, &fakeLink{key: transport.Key{byte(i + 1)}}); i < len(dir.Nodes) {
			dir.Nodes[i].Key = links[i].key
		}
	}
	m.classify([]*peer{{id: 0, key: links[0].key, dialed: &transport.Link{}}}, dir)
	for _, l := range links {
		m.began(l)
		l.carry()
	}
	now := time.Now()
	expect := func(want ...control.PeerTraffic) {
		t.Helper()
		now = now.Add(sampleEvery)
		if got, _ := m.read(now); !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	total := func(peer int, carried, busyMillis uint64) control.PeerTraffic {
		return control.PeerTraffic{Peer: peer, Out: control.Flow{Bytes: 100 * carried, BusyMicros: 1000 * busyMillis}, RetransmittedBytes: 10 * carried, DroppedFrames: carried}
	}
	clients, others, member := total(control.Clients, 97, 1), total(control.OtherNodes, 2, 1), total(0, 1, 1)
	links[0].traffic.Queued, links[0].traffic.In.Wait, member.QueuedBytes, member.In.WaitMicros = 7, time.Millisecond, 7, 1000
	expect(clients, others, member)

	links[0].traffic.Queued, links[0].traffic.In.Wait = 0, 0
	links[0].carry()
	m.ended(links[0])
	m.began(links[0]) // it has reconnected
	links[0].carry()
	m.began(links[0]) // its queue has drained
	links[99].carry()
	m.ended(links[99])
	expect(total(control.Clients, 98, 2), others, total(0, 3, 2))

	m.classify(nil, dir)
	links[0].carry()
	expect(total(control.Clients, 98, 2), total(control.OtherNodes, 3, 2))

	m.classify([]*peer{{id: 0, key: links[0].key, dialed: &transport.Link{}}}, dir)
	expect(total(control.Clients, 98, 2), total(control.OtherNodes, 3, 2), total(0, 3, 2))
}

func TestClientThatTricklesIsNotABusyLink(t *testing.T) {
	trickle, quick := transport.Direction{Bytes: 256, Busy: time.Second}, transport.Direction{Bytes: 1 << 20}
	for name, c := range map[string]struct {
		clients []transport.Direction
		busy    bool
	}{
		"one trickles":            {[]transport.Direction{trickle}, false},
		"beside a quick one":      {[]transport.Direction{trickle, quick}, false},
		"one fills a slow link":   {[]transport.Direction{{Bytes: 32 << 10, Busy: time.Second}}, true},
		"a crowd shares the link": {slices.Repeat([]transport.Direction{trickle}, 100), true},
	} {
		var m trafficMeter
		m.classify(nil, &directory.Snapshot{})
		for i, d := range c.clients {
			l := &fakeLink{key: transport.Key{byte(i)}}
			m.began(l)
			l.traffic.In, l.traffic.Out = d, d
		}
		got, _ := m.read(time.Now())
		for _, f := range []control.Flow{got[0].In, got[0].Out} {
			if c.busy && f.BusyMicros != 1e6 || !c.busy && f.BusyMicros > 1e5 {
				t.Errorf("%s: busy for %d µs of a second", name, f.BusyMicros)
			}
		}
	}
}

func TestEarlierLoadDoesNotMakeATrickleBusy(t *testing.T) {
	var m trafficMeter
	m.classify(nil, &directory.Snapshot{})
	l, now := &fakeLink{}, time.Now()
	m.began(l)
	l.traffic.In = transport.Direction{Bytes: 1 << 20, Busy: time.Second}
	m.read(now)
	l.traffic.In.Busy += time.Second
	if got, _ := m.read(now.Add(time.Second)); got[0].In.BusyMicros != 1e6 {
		t.Errorf("busy for %d µs, after a second of load and one without a byte", got[0].In.BusyMicros)
	}
}
