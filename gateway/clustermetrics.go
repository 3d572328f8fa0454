package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tagma-db/tagma/client"
)

// scrapeTimeout is how long a scrape waits for the cluster; Prometheus gives up after 10 s.
const scrapeTimeout = 3 * time.Second

// clusterMetrics asks the cluster at each scrape and exports the answers under etcd's
// metric names. It omits what the cluster does not tell.
type clusterMetrics struct {
	*vitals
	client *client.Client
	views  *viewChanges
}

// viewChanges turns a group's views into a counter that only rises. Views start at 0 in each epoch,
// a keyspace may move to another group, and a report may be older than the one before it.
type viewChanges struct {
	mu           sync.Mutex
	known        bool
	group, epoch uint64
	view, total  int64 // the highest view of that epoch, and the counter
}

// observe returns the counter, given the view in an epoch of the keyspace's group.
func (c *viewChanges) observe(group, epoch uint64, view int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.known && group != c.group:
		c.view = view // the earlier changes of that group did not affect the keyspace
	case epoch < c.epoch:
		return c.total
	case epoch > c.epoch:
		c.view = 0
	}
	c.total += max(view-c.view, 0)
	c.known, c.group, c.epoch, c.view = true, group, epoch, max(c.view, view)
	return c.total
}

// Describe implements prometheus.Collector, as an unchecked one.
func (clusterMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m clusterMetrics) Collect(out chan<- prometheus.Metric) {
	export := func(kind prometheus.ValueType, name, help string, value int64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), kind, float64(value))
	}
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	var read sync.WaitGroup
	defer read.Wait()
	read.Go(func() {
		var quorum int64
		if now, err := m.access.get(ctx, 0); err == nil {
			quorum = 1
			export(gauge, "etcd_debugging_mvcc_current_revision", "The keyspace's revision.", now.Revision)
		}
		export(gauge, "etcd_server_has_leader", "1 if a quorum answered a linearizable read for this scrape.", quorum)
	})
	u, err := m.space.get(ctx, 0)
	if err != nil {
		return
	}
	export(gauge, "etcd_mvcc_db_total_size_in_bytes", "Size of the keyspace on one replica, with space that is not reclaimed yet.", totalSize(u.Usage))
	export(gauge, "etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes that count against the keyspace's quota.", u.Bytes)
	if u.QuotaBytes > 0 {
		export(gauge, "etcd_server_quota_backend_bytes", "The keyspace's quota, if it has one.", u.QuotaBytes)
	}
	cfg := m.client.Config()
	export(counter, "etcd_server_leader_changes_seen_total", "View changes of the keyspace's group, starting at its view at the first scrape.", m.views.observe(cfg.Group, cfg.Epoch, u.View))
	export(gauge, "etcd_server_proposals_committed_total", "Batches that the group has committed and executed.", u.Executed)
	export(gauge, "etcd_server_proposals_applied_total", "Batches that the group has executed.", u.Executed)
}

// totalSize is etcd's database size, which tools expect to be at least the size in use
// although the disk holds it compressed.
func totalSize(u client.Usage) int64 { return max(u.Bytes, u.DiskBytes) }

// withSizes adds the keyspace's sizes to a Status. They are at least 1, since etcdctl
// divides by them, and stay at that if fewer than f+1 replicas tell. At a shared quota, DbSizeQuota equals DbSizeInUse.
//
// DbSizeInUse is what counts against DbSizeQuota, which is 0 without a quota. DbSize is the space in one
// node's sstables, or DbSizeInUse if that is larger. A defragmentation frees at least their difference.
func (g *Gateway) withSizes(ctx context.Context, r *pb.StatusResponse) *pb.StatusResponse {
	u, _ := g.vitals.space.get(ctx, Timeout) // alarms has just asked
	r.DbSize, r.DbSizeInUse, r.DbSizeQuota = max(totalSize(u.Usage), 1), max(u.Bytes, 1), u.QuotaBytes
	return r
}
