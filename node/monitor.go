package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/transport"
)

// monitor is what an operator sees: metrics and health.
// Label values are names of this package's and pbft's enums only.
type monitor struct {
	state    func(context.Context) (state, bool)
	registry *prometheus.Registry
	events   *prometheus.CounterVec
	frames   *prometheus.CounterVec
	bytes    *prometheus.CounterVec
	counters map[[2]uint8]prometheus.Counter                 // of events, by kind and reason; the loop's alone
	kinds    [256]struct{ frames, bytes prometheus.Counter } // by kind of frame; the loop's alone
	links    *prometheus.CounterVec
	junked   prometheus.Counter
	sync     prometheus.Histogram
	etcd     etcdMetrics
	limits   *clientLimits
	requests prometheus.Histogram
}

func newMonitor(state func(context.Context) (state, bool)) *monitor {
	m := &monitor{state: state, registry: prometheus.NewRegistry(), counters: map[[2]uint8]prometheus.Counter{},
		events: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tagma_events_total",
			Help: "Events of the protocol core, by kind and reason."}, []string{"kind", "reason"}),
		frames: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tagma_frames_sent_total",
			Help: "Frames sent to other replicas, by kind."}, []string{"kind"}),
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tagma_frame_bytes_sent_total",
			Help: "Bytes of the frames sent to other nodes, by kind. Those of kind request are retransmissions, and unknown is the control plane, with the pages of moves."}, []string{"kind"}),
		links: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tagma_link_events_total",
			Help: "Events of connections, by kind."}, []string{"kind"}),
		junked: prometheus.NewCounter(prometheus.CounterOpts{Name: "tagma_malformed_frames_total",
			Help: "Frames that did not decode."}),
		sync: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "tagma_log_sync_seconds",
			Help: "Latency of the syncs of the write-ahead log.", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16)}),
		requests: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "tagma_request_duration_seconds",
			Help: "Time from receiving an ordered request, which may hold many operations, to replying to it.", Buckets: prometheus.ExponentialBuckets(0.00025, 2, 17)}),
	}
	m.registry.MustRegister(m.events, m.frames, m.bytes, m.links, m.junked, m.sync, m.requests,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.etcd = newEtcdMetrics(m.registry)
	m.limits = newClientLimits(m.registry)
	m.zeroCounters()
	return m
}

// zeroCounters creates every labelled series, so that rate() sees its first increment.
func (m *monitor) zeroCounters() {
	const unknown = "unknown" // the name of a value beyond an enum's last
	for kind := range pbft.EventOver + 1 {
		m.events.WithLabelValues(kind.String(), message.ReasonNone.String())
	}
	for _, kind := range []pbft.EventKind{pbft.EventIgnored, pbft.EventLeft, pbft.EventEvidence, pbft.EventHalted} {
		for reason := message.ReasonNone; reason.String() != unknown; reason++ {
			m.events.WithLabelValues(kind.String(), reason.String())
		}
	}
	for kind := message.Kind(1); kind.String() != unknown; kind++ {
		m.frames.WithLabelValues(kind.String())
		m.bytes.WithLabelValues(kind.String())
	}
	for kind := transport.RefusedKey; kind <= transport.Overloaded; kind++ {
		m.links.WithLabelValues(kind.String())
	}
}

// sent counts a frame to another replica.
func (m *monitor) sent(f *wire.Frame) {
	m.etcd.sent.Add(float64(len(f.Raw())))
	c := &m.kinds[f.Kind]
	if c.frames == nil {
		kind := message.Kind(f.Kind).String()
		c.frames, c.bytes = m.frames.WithLabelValues(kind), m.bytes.WithLabelValues(kind)
	}
	c.frames.Inc()
	c.bytes.Add(float64(len(f.Raw())))
}

// happened counts an event of the core.
func (m *monitor) happened(e pbft.Event) {
	at := [2]uint8{uint8(e.Kind), uint8(e.Reason)}
	c := m.counters[at]
	if c == nil {
		c = m.events.WithLabelValues(e.Kind.String(), e.Reason.String())
		m.counters[at] = c
	}
	c.Inc()
}

func (m *monitor) junk() { m.junked.Inc() }

func (m *monitor) synced(took time.Duration) {
	m.sync.Observe(took.Seconds())
	m.etcd.walSync.Observe(took.Seconds())
}

func (m *monitor) answered(took time.Duration) { m.requests.Observe(took.Seconds()) }

// state is /debug/state.
type state struct {
	Cluster  string `json:"cluster"`
	Node     int    `json:"node"`
	Group    uint64 `json:"group"` // the first that is not ready, or else the first
	Epoch    uint64 `json:"epoch"`
	View     uint64 `json:"view"`
	Active   bool   `json:"active"`
	Primary  int    `json:"primary"`
	Stable   uint64 `json:"stable"`
	Executed uint64 `json:"executed"`
	State    string `json:"state"`
	Accused  []int  `json:"accused"`
	LogBytes int64  `json:"log_bytes"`
	Waiting  int    `json:"waiting_for_sync"`
	Fetched  uint64 `json:"fetched_bytes"` // of states, since the start

	AwaitedLinks []int `json:"awaited_links,omitempty"` // nodes that it must still reach to be ready, ascending
}

// whyUnready returns "" if the node is ready.
func (s state) whyUnready() string {
	switch {
	case !s.Active || s.State != "":
		return fmt.Sprintf("view %d, active %v, %s", s.View, s.Active, s.State)
	case len(s.AwaitedLinks) > 0:
		return fmt.Sprintf("it has had no link to nodes %v since it started; see `tagma doctor`", s.AwaitedLinks)
	}
	return ""
}

// state asks the loop; false if the node has stopped or does not answer.
func (n *Node) state(ctx context.Context) (state, bool) {
	var s state
	call := func() {
		if groups := n.salvages.pending; len(groups) > 0 {
			id := n.folder.Genesis.ID()
			s = state{Cluster: fmt.Sprintf("%x", id[:]), Node: n.folder.ID, Group: groups[0], State: salvaging, LogBytes: n.disk.wal.Size(), Accused: []int{}}
			return
		}
		x := n.leastReady()
		if x == nil {
			id := n.folder.Genesis.ID()
			s = state{Cluster: fmt.Sprintf("%x", id[:]), Node: n.folder.ID, Active: true, LogBytes: n.disk.wal.Size(), Accused: []int{}}
			return
		}
		r, cfg := x.Host.Report(), x.Config
		n.seekReadmission(r)
		s = state{Cluster: fmt.Sprintf("%x", cfg.Cluster[:]), Node: n.folder.ID, Group: cfg.Group, Epoch: cfg.Epoch, View: uint64(r.View),
			Active: r.Active, Primary: cfg.Primary(r.View), Stable: uint64(r.Stable), Executed: uint64(r.Executed),
			State: r.State, LogBytes: n.disk.wal.Size(), Waiting: x.Host.Waiting(), Fetched: x.Host.Transfers().Bytes, Accused: []int{}}
		for _, ref := range r.Held {
			s.Accused = append(s.Accused, ref.Culprit)
		}
		s.Accused = slices.Compact(s.Accused) // they come by accused
		s.AwaitedLinks = n.nodeIDs(n.core.AwaitedLinks())
	}
	if !n.inLoop(ctx, call) {
		return state{}, false
	}
	return s, true
}

// seekReadmission is called with each report that tells a monitor whether a replica is ready.
func (n *Node) seekReadmission(r *message.Report) {
	if !r.Active {
		n.core.SeekReadmission()
		n.wake()
	}
}

// nodeIDs returns the numbers of the peers that have some keys, ascending.
func (n *Node) nodeIDs(keys []auth.PublicKey) (ids []int) {
	for _, key := range keys {
		if x := n.peers.nodes[key]; x != nil {
			ids = append(ids, x.id)
		}
	}
	slices.Sort(ids)
	return ids
}

// warnOfMissedLinks is multihost.Options.MissedLinks.
func (n *Node) warnOfMissedLinks(members []auth.PublicKey) {
	n.o.Log.Warn("some members have not answered since the start; no longer waiting for them", "nodes", n.nodeIDs(members),
		"next", "run tagma doctor before you stop another node")
}

// leastReady returns the first replica that does not take part in its view, or else the first.
func (n *Node) leastReady() (first *multihost.Replica) {
	for r := range n.core.Replicas {
		if report := r.Host.Report(); !r.Host.Plane().Retired() && (!report.Active || report.State != "") {
			return r
		}
		first = cmp.Or(first, r)
	}
	return first
}

// inLoop runs call under the loop lock. It returns false if the node has stopped or ctx
// has ended; call may then still be running, so its results must not be read.
func (n *Node) inLoop(ctx context.Context, call func()) bool {
	finished := make(chan struct{})
	select {
	case n.calls <- func() { call(); close(finished) }:
	case <-n.closing:
	case <-ctx.Done():
	}
	select {
	case <-finished:
		return true
	case <-n.closing:
	case <-ctx.Done():
	}
	return false
}
