package gateway

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
)

// usualConnections is how many a gateway tries to have memory and open files for, unless Options.MaxConnections says otherwise.
const usualConnections = 4096

// process is what the gateways of a Set share: the limits on their clients, and the links
// to the cluster. A gateway from New has its own.
type process struct {
	client     *client.Client
	log        *slog.Logger
	table      *connectionTable
	admission  *admission
	reads      *readQuota
	scrapes    scrapeLimit // of the clients' listeners
	logins     *fairQueue
	handshakes *monitorhttp.HandshakeLog
	refusals   *refusalLog
	guesses    *monitorhttp.LoginLog
	slow       *monitorhttp.SlowLog
	dynamoDB   *prometheus.Registry // has the metrics of that API once it is served
	tables     *prometheus.Registry // likewise those that name its tables

	mu      sync.Mutex
	serving int           // gateways
	idle    chan struct{} // closed when serving returns to 0
}

func newProcess(o Options) (*process, error) {
	if o.MaxMemory < 0 || o.MaxConnections < 0 || o.MaxClientConnections < 0 {
		return nil, errors.New("gateway: a memory or connection limit is negative; use 0 for the default")
	}
	table := newConnectionTable(o)
	log := table.log
	if wanted := cmp.Or(table.limit, usualConnections); fdlimit.Process.Unreserved() < wanted {
		log.Warn("the limit on open files allows fewer connections than a gateway may need", "limit", fdlimit.Process.Limit(), "max_connections", wanted, "next", fdlimit.Advice)
	}
	if fit := table.budget.limit / 2 / connectionBytes; int64(table.limit) > fit {
		log.Warn("the connection limit is more than the memory budget can hold, so a full gateway may refuse calls and close connections",
			"max_connections", table.limit, "fit", fit, "next", "raise --max-memory, or lower --max-connections")
	}
	return &process{client: o.Client, log: log, table: table, admission: newAdmission(table), logins: newFairQueue(loginsAtOnce, maxWaitingLogins),
		reads: newReadQuota(table.budget), scrapes: make(scrapeLimit, scrapesAtOnce),
		handshakes: &monitorhttp.HandshakeLog{Log: log}, refusals: newRefusalLog(log), guesses: monitorhttp.NewLoginLog(log), slow: monitorhttp.NewSlowLog(log),
		dynamoDB: prometheus.NewRegistry(), tables: prometheus.NewRegistry()}, nil
}

// enforce keeps the limits until every caller has called stop. One loop does so for
// all gateways, because its ticks measure time.
func (p *process) enforce() (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.serving++; p.serving == 1 {
		p.idle = make(chan struct{})
		go p.table.enforce(p.idle, p.client.ControlPlane().Timeout())
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.serving--; p.serving == 0 {
			close(p.idle)
		}
	}
}
