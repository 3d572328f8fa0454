package node

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// limitCalm is for how long nobody must have reached a limit before that is logged again.
const limitCalm = 10 * time.Minute

var limitAdvice = [control.NumberOfLimits]string{
	control.LimitSessions:        "keep clients open instead of opening one for each call, or spread the hosts over several client keys",
	control.LimitSessionResults:  "request fewer or shorter results at once, or spread the hosts over several client keys",
	control.LimitPendingRequests: "clients retry by themselves; if this lasts, lower the load or add capacity",
	control.LimitWaitingReads:    "clients retry by themselves; if this lasts, lower the load or add capacity",
	control.LimitSubscriptions:   "the watches poll meanwhile; raise --memory, or watch fewer or narrower ranges",
	control.LimitPollingWatches:  "upgrade the clients and gateways, whose watches then subscribe",
	control.LimitWriteRate:       "writes are slowed to the rate at which the store saves them; if this outlasts a bulk load, add CPU, faster disks or nodes",
}

// clientLimits counts and logs the limits that clients reach in the node's replicas. The loop lock guards it.
type clientLimits struct {
	counters  [control.NumberOfLimits]prometheus.Counter
	reachedAt [control.NumberOfLimits]time.Time
}

func newClientLimits(registry *prometheus.Registry) *clientLimits {
	total := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "tagma_client_limit_reached_total",
		Help: "Times that a replica made a client wait, or refused or dropped something of it, by limit."}, []string{"limit"})
	registry.MustRegister(total)
	l := &clientLimits{}
	for limit := range control.NumberOfLimits {
		l.counters[limit] = total.WithLabelValues(limit.String())
	}
	return l
}

func (l *clientLimits) reached(log *slog.Logger, limit control.Limit, client auth.PublicKey) {
	l.counters[limit].Inc()
	now := time.Now()
	if now.Sub(l.reachedAt[limit]) > limitCalm {
		log.Warn("a client has reached a limit", "limit", limit.String(), "key", client.String(), "next", limitAdvice[limit])
	}
	l.reachedAt[limit] = now
}

// recent names the limits that were reached within recentLimit.
func (l *clientLimits) recent(now time.Time) (names []string) {
	for limit := range control.NumberOfLimits {
		if now.Sub(l.reachedAt[limit]) < recentLimit {
			names = append(names, limit.String())
		}
	}
	return names
}
