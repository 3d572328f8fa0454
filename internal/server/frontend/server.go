package frontend

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// Server is a gateway process whose addresses are open.
type Server struct {
	client   *client.Client
	sites    []site
	gateways gateway.Set // in the order of sites; without sites, one that only holds the limits
	monitors listeners

	dynamoDB          *gateway.DynamoDB // nil unless that API is served
	dynamoDBListeners listeners

	clientTLS, metricsTLS *files.ServerTLS // nil without TLS
}

// versionWait bounds the wait for the cluster's protocol version, because a gateway may start before the nodes.
const versionWait = 2 * time.Second

func checkVersion(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, versionWait)
	defer cancel()
	return c.ControlPlane().CheckVersion(ctx)
}

// Open checks the options and binds their addresses. The caller then calls Run or Start.
func Open(ctx context.Context, c *client.Client, o Options) (*Server, error) {
	if err := checkVersion(ctx, c); err != nil {
		return nil, err
	}
	g, err := o.limits()
	if err != nil {
		return nil, err
	}
	s := &Server{client: c, metricsTLS: o.MetricsTLS}
	if s.sites, err = o.sites(); err != nil {
		return nil, err
	}
	dynamoDB, err := o.DynamoDB.endpoints(s.sites)
	if err != nil {
		return nil, err
	}
	_, secure, err := o.endpoints()
	if err != nil {
		return nil, err
	}
	if err := s.eachSite(func(i int) error { return o.checkAccess(ctx, c, s.sites[i]) }); err != nil {
		return nil, err
	}
	if err := s.eachSite(func(i int) error { return o.checkCompaction(ctx, c, s.sites[i]) }); err != nil {
		return nil, err
	}
	g.Client = c
	name := ""
	if secure {
		if s.clientTLS, name, err = o.secure(); err != nil {
			return nil, err
		}
		g.TLS = s.clientTLS.Config()
	}
	if err := s.bind(&o, g, name, dynamoDB); err != nil {
		s.close()
		s.dynamoDBListeners.close()
		for _, site := range s.sites {
			site.listeners.close()
		}
		return nil, err
	}
	return s, nil
}

// bind opens the addresses and makes their gateways.
func (s *Server) bind(o *Options, g gateway.Options, certificateName string, dynamoDB []endpoint) (err error) {
	var keyspaces []gateway.Keyspace
	for i := range s.sites {
		site := &s.sites[i]
		if site.listeners, err = listenAll(site.flag, site.endpoints, o.hasCertificate()); err != nil {
			return err
		}
		k := gateway.Keyspace{Name: site.keyspace, Advertise: site.listeners.advertised(certificateName)}
		if len(site.advertise) > 0 {
			k.Advertise, k.Others = site.advertise[0], site.advertise[1:]
		}
		keyspaces = append(keyspaces, k)
	}
	if len(o.Serve) > 0 {
		if s.gateways, err = gateway.NewSet(g, keyspaces...); err != nil {
			cause, next, _ := strings.Cut(strings.TrimPrefix(err.Error(), "gateway: "), "; ")
			return advice.Usage(next, "%s", cause)
		}
	} else if len(g.TxnKeyspaces) > 0 {
		return advice.Usage("serve each of those keyspaces with --serve", "--txn-keyspaces has no effect without --serve")
	} else { // its metrics have no keyspace label
		if len(keyspaces) > 0 {
			g.Advertise, g.Others = keyspaces[0].Advertise, keyspaces[0].Others
		}
		only, err := gateway.New(g)
		if err != nil {
			return err
		}
		s.gateways = gateway.Set{only}
	}
	for i, site := range s.sites {
		s.gateways[i].AllowStaleReads(o.StaleReads)
		s.gateways[i].LogSlowCalls(o.SlowCall)
		if o.needsAuth(site) {
			s.gateways[i].RequireAuth()
		}
	}
	if len(dynamoDB) > 0 {
		if err := s.bindDynamoDB(o, s.gateways[0], dynamoDB); err != nil {
			return err
		}
	}
	s.monitors, err = o.listenForMetrics()
	return err
}

// monitored is what answers health checks.
type monitored interface {
	Monitor() http.Handler
	Ready(context.Context) error
}

// monitored leaves the health checks to etcd's keyspaces, if any are served.
func (s *Server) monitored() monitored {
	if len(s.sites) == 0 {
		return s.dynamoDB
	}
	return s.gateways
}

// close ends all calls at once.
func (s *Server) close() {
	s.gateways.Close()
	if s.dynamoDB != nil {
		s.dynamoDB.Close()
	}
}

// shutdown drains both APIs at the same time.
func (s *Server) shutdown(ctx context.Context) {
	var draining sync.WaitGroup
	if s.dynamoDB != nil {
		draining.Go(func() { s.dynamoDB.Shutdown(ctx) })
	}
	s.gateways.Shutdown(ctx)
	draining.Wait()
}

// eachSite calls do for all sites at once, and returns the error of the first that has one.
func (s *Server) eachSite(do func(i int) error) error {
	failures := make([]error, len(s.sites))
	var all sync.WaitGroup
	for i := range s.sites {
		all.Go(func() { failures[i] = do(i) })
	}
	all.Wait()
	return cmp.Or(failures...)
}

// Addresses lists where the clients of the first keyspace connect, separated by commas.
func (s *Server) Addresses() string { return s.sites[0].listeners.String() }

// Keyspaces yields the name and the addresses of each keyspace, in the order of the options.
func (s *Server) Keyspaces(yield func(name, addresses string) bool) {
	for _, site := range s.sites {
		if !yield(site.keyspace, site.listeners.String()) {
			return
		}
	}
}

// Run serves clients and metrics until ctx ends, and then gives the calls in flight the
// time drain to finish.
func (s *Server) Run(ctx context.Context, log *slog.Logger, drain time.Duration) error {
	for _, site := range s.sites {
		site.warnIfAlone(log)
	}
	defer s.clientTLS.Watch(log)()
	defer s.metricsTLS.Watch(log)()
	for _, monitor := range s.monitors {
		defer monitorhttp.ServeTLS(monitor, s.metricsTLS.Config(), s.monitored().Monitor(), log)()
	}
	defer context.AfterFunc(ctx, func() {
		draining, cancel := context.WithTimeout(context.Background(), drain)
		defer cancel()
		s.shutdown(draining)
	})()
	go accuse(ctx, s.client.Suspects, log)
	return s.serve()
}

// ReportStartup calls report with the reason why the gateways are not ready, until they are or ctx ends.
func (s *Server) ReportStartup(ctx context.Context, report func(started bool, status string)) {
	for {
		err := s.monitored().Ready(ctx)
		if err == nil {
			report(true, "")
			return
		}
		report(false, "not ready: "+err.Error())
		if !async.Sleep(ctx, time.Second) {
			return
		}
	}
}

// serve returns when all gateways have ended. One that fails ends the others.
func (s *Server) serve() error {
	closeAfter := func(err error) error {
		if err != nil {
			s.close()
		}
		return err
	}
	dynamoDB := make(chan error, 1)
	if s.dynamoDB == nil {
		close(dynamoDB)
	} else {
		go func() { dynamoDB <- closeAfter(s.dynamoDB.Serve(s.dynamoDBListeners...)) }()
	}
	err := s.eachSite(func(i int) error { return closeAfter(s.gateways[i].ServeAll(s.sites[i].listeners...)) })
	return cmp.Or(err, <-dynamoDB)
}

// Start serves only clients, in the background. stop ends their calls at once.
func (s *Server) Start() (stop func()) {
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.serve() })
	return func() {
		s.close()
		serving.Wait()
	}
}

// accuse says of every replica that it lied, once, as soon as that is known.
func accuse(ctx context.Context, suspects func() []int, log *slog.Logger) {
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for said := []int(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		now := suspects()
		for _, id := range now {
			if !slices.Contains(said, id) {
				log.Warn(fmt.Sprintf("replica %d contradicted f+1 others; clients got the right answer; see `tagma status`", id), "replica", id)
			}
		}
		said = now // a liar's successor has the same number
	}
}
