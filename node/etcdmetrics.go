package node

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// etcdMetrics are the series of etcd's dashboard that only a node can measure. The
// gateway exports the others.
type etcdMetrics struct {
	walSync        prometheus.Histogram
	sent, received prometheus.Counter
}

func newEtcdMetrics(r prometheus.Registerer) etcdMetrics {
	auto := promauto.With(r)
	return etcdMetrics{
		walSync: auto.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_wal_fsync_duration_seconds",
			Help: "Latency of a WAL sync.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)}),
		sent:     auto.NewCounter(prometheus.CounterOpts{Name: "etcd_network_peer_sent_bytes_total", Help: "Bytes of frames to other nodes."}),
		received: auto.NewCounter(prometheus.CounterOpts{Name: "etcd_network_peer_received_bytes_total", Help: "Bytes of frames from other nodes."}),
	}
}
