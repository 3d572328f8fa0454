package node

import (
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/transport"
)

var (
	connectionsDesc = prometheus.NewDesc("tagma_connections", "Accepted connections that have proven an allowed key.", nil, nil)
	maxLinksDesc    = prometheus.NewDesc("tagma_connections_limit", "Connections that the memory budget allows. Keys with at most 64 each may exceed it, and the limit on open files may allow fewer.", nil, nil)
	waitingDesc     = prometheus.NewDesc("tagma_connections_waiting", "Connections that wait for their handshake.", nil, nil)
	refusedDesc     = prometheus.NewDesc("tagma_connections_refused_total", "Connections that were refused because the node was full (at-capacity) or short of CPU time (overloaded), or that got no turn for a handshake (handshake-rate), which includes floods without a key.", []string{"reason"}, nil)
	displacedDesc   = prometheus.NewDesc("tagma_connections_displaced_total", "Established connections that were closed to make room for others.", nil, nil)
)

// connectionMetrics reports how full the node's server is. It does not need the loop lock.
type connectionMetrics struct{ server *transport.Server }

// Describe implements prometheus.Collector.
func (m connectionMetrics) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, to) }

// Collect implements prometheus.Collector.
func (m connectionMetrics) Collect(to chan<- prometheus.Metric) {
	load := m.server.Load()
	to <- prometheus.MustNewConstMetric(connectionsDesc, prometheus.GaugeValue, float64(load.Links))
	to <- prometheus.MustNewConstMetric(maxLinksDesc, prometheus.GaugeValue, float64(load.MaxLinks))
	to <- prometheus.MustNewConstMetric(waitingDesc, prometheus.GaugeValue, float64(load.Waiting))
	to <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(load.Refused), "at-capacity")
	to <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(load.Overloaded), "overloaded")
	to <- prometheus.MustNewConstMetric(refusedDesc, prometheus.CounterValue, float64(load.TurnedAway), "handshake-rate")
	to <- prometheus.MustNewConstMetric(displacedDesc, prometheus.CounterValue, float64(load.Displaced))
}

// limitQuiet is how long a limit on connections must not have been met before it is logged again.
const limitQuiet = time.Minute

// limitWarnings logs each limit on connections once when it is reached. It is safe for concurrent use.
type limitWarnings struct {
	mu                        sync.Mutex
	full, flooded, overloaded time.Time // when each limit was last met
	outdated                  time.Time // when a program of an older release was last refused
}

func (w *limitWarnings) note(log *slog.Logger, e transport.Event, now time.Time) {
	switch {
	case e.Kind == transport.BadALPN && e.Key != transport.Key{}: // outdatedLog names each key
		w.reached(&w.outdated, now)
	case e.Kind == transport.AtCapacity && w.reached(&w.full, now):
		log.Warn("connection limit reached; refusing new clients", "key", auth.PublicKey(e.Key).String(), "address", e.Addr, "open_files_limit", fdlimit.Process.Limit(),
			"next", "raise --memory, or "+fdlimit.Advice)
	case e.Kind == transport.Overloaded && w.reached(&w.overloaded, now):
		log.Warn("no CPU time left for more clients; new ones wait", "address", e.Addr, "next", "add CPUs or groups, or lengthen the clients' leases")
	case e.Kind == transport.TooManyConnections && w.reached(&w.flooded, now):
		log.Warn("too many new connections; turning some away", "address", e.Addr,
			"next", "if this lasts, look for a flood or for clients that reconnect in a loop at that address")
	}
}

func (w *limitWarnings) reached(last *time.Time, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	quiet := now.Sub(*last) >= limitQuiet
	*last = now
	return quiet
}

// recentLimit is for how long a node reports a limit that was reached. It outlasts a refused client's back-off.
const recentLimit = 30 * time.Second

// recent names the limits on connections that were met within recentLimit.
func (w *limitWarnings) recent(now time.Time) (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.full) < recentLimit {
		names = append(names, control.ConnectionLimit)
	}
	if now.Sub(w.flooded) < recentLimit {
		names = append(names, control.HandshakeLimit)
	}
	if now.Sub(w.overloaded) < recentLimit {
		names = append(names, control.CPULimit)
	}
	if now.Sub(w.outdated) < recentLimit {
		names = append(names, control.ReleaseLimit)
	}
	return names
}

func (n *Node) reportAdmission() *control.Admission {
	load, now := n.peers.server.Load(), time.Now()
	return &control.Admission{Connections: uint64(load.Links), MaxConnections: uint64(load.MaxLinks), Waiting: uint64(load.Waiting),
		Reached: append(n.peers.warnings.recent(now), n.monitor.limits.recent(now)...)}
}
