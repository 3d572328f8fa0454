package gateway

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/client"
)

// feedStats describe one feed, or all of a gateway: the largest lag, and otherwise sums.
type feedStats struct {
	watchers, ranges, cachedBytes, lag int64
}

func (f *feed) stats() feedStats {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := feedStats{watchers: int64(len(f.interests)), cachedBytes: int64(f.log.size), lag: f.log.lag()}
	if f.current != nil {
		s.ranges = int64(len(f.current.spans))
	}
	return s
}

func (u *users) feedStats() (all feedStats) {
	for _, f := range u.allFeeds() {
		s := f.stats()
		all = feedStats{all.watchers + s.watchers, all.ranges + s.ranges, all.cachedBytes + s.cachedBytes, max(all.lag, s.lag)}
	}
	return all
}

// feedMetrics returns the metrics of one keyspace's watchers.
func (u *users) feedMetrics() []prometheus.Collector {
	gauge := func(name, help string, of func(feedStats) int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(of(u.feedStats())) })
	}
	return []prometheus.Collector{
		gauge("tagma_gateway_watchers", "Watchers, waiting locks and observers. The watch of a table counts once for each shard.", func(s feedStats) int64 { return s.watchers }),
		gauge("tagma_gateway_watch_ranges", "Key ranges to which the gateway subscribes for its watchers.", func(s feedStats) int64 { return s.ranges }),
		gauge("tagma_gateway_watch_cache_bytes", "Memory for the recent events of watched keys.", func(s feedStats) int64 { return s.cachedBytes }),
		gauge("tagma_gateway_watch_lag_revisions", "Revisions by which the slowest watch stream is behind the gateway.", func(s feedStats) int64 { return s.lag }),
	}
}

// subscriptionMetrics returns the metrics of a client's subscriptions, in all its keyspaces.
func subscriptionMetrics(c *client.Client) []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "tagma_gateway_subscriptions", Help: "Subscriptions through which the replicas push events: one for each user who watches, in the keyspace and in each shard of a table."},
			func() float64 { return float64(c.WatchStats().Subscriptions) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "tagma_gateway_subscriptions_polling", Help: "Subscriptions in whose place the gateway reads after every write. Investigate if it stays above 0."},
			func() float64 { return float64(c.WatchStats().Polling) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "tagma_gateway_subscription_fallbacks_total", Help: "Times that a subscription ended or did not open, so that the gateway polled."},
			func() float64 { return float64(c.WatchStats().Fallbacks) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "tagma_gateway_subscription_sender_changes_total", Help: "Times that a subscription's sender was replaced because it was late, lied or left."},
			func() float64 { return float64(c.WatchStats().SenderChanges) }),
	}
}
