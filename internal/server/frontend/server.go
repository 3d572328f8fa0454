package frontend

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// Server is a gateway process whose addresses are open.
type Server struct {
	client   *client.Client
	sites    []site
	gateways gateway.Set // in the order of sites
	monitors listeners

	clientTLS, metricsTLS *files.ServerTLS // nil without TLS
}

// Open checks the options and binds their addresses. The caller then calls Run or Start.
func Open(ctx context.Context, c *client.Client, o Options) (*Server, error) {
	g, err := o.limits()
	if err != nil {
		return nil, err
	}
	s := &Server{client: c, metricsTLS: o.MetricsTLS}
	if s.sites, err = o.sites(); err != nil {
		return nil, err
	}
	_, secure, err := o.endpoints()
	if err != nil {
		return nil, err
	}
	if err := s.eachSite(func(i int) error { return o.checkAccess(ctx, c, s.sites[i]) }); err != nil {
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
	if err := s.bind(&o, g, name); err != nil {
		s.gateways.Close()
		for _, site := range s.sites {
			site.listeners.close()
		}
		return nil, err
	}
	return s, nil
}

// bind opens the addresses and makes their gateways.
func (s *Server) bind(o *Options, g gateway.Options, certificateName string) (err error) {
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
		g.Advertise, g.Others = keyspaces[0].Advertise, keyspaces[0].Others
		only, err := gateway.New(g)
		if err != nil {
			return err
		}
		s.gateways = gateway.Set{only}
	}
	for i, site := range s.sites {
		if o.needsAuth(site) {
			s.gateways[i].RequireAuth()
		}
	}
	s.monitors, err = o.listenForMetrics()
	return err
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
		defer monitorhttp.ServeTLS(monitor, s.metricsTLS.Config(), s.gateways.Monitor(), log)()
	}
	defer context.AfterFunc(ctx, func() {
		draining, cancel := context.WithTimeout(context.Background(), drain)
		defer cancel()
		s.gateways.Shutdown(draining)
	})()
	go accuse(ctx, s.client, log)
	return s.serve()
}

// ReportStartup calls report with the reason why the gateways are not ready, until they are or ctx ends.
func (s *Server) ReportStartup(ctx context.Context, report func(started bool, status string)) {
	for {
		err := s.gateways.Ready(ctx)
		if err == nil {
			report(true, "")
			return
		}
		report(false, "not ready: "+err.Error())
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// serve returns when all gateways have ended. One that fails ends the others.
func (s *Server) serve() error {
	return s.eachSite(func(i int) error {
		err := s.gateways[i].ServeAll(s.sites[i].listeners...)
		if err != nil {
			s.gateways.Close()
		}
		return err
	})
}

// Start serves only clients, in the background. stop ends their calls at once.
func (s *Server) Start() (stop func()) {
	served := make(chan error, 1)
	go func() { served <- s.serve() }()
	return func() {
		s.gateways.Close()
		<-served
	}
}

// accuse says of every replica that it lied, once, as soon as that is known.
func accuse(ctx context.Context, c *client.Client, log *slog.Logger) {
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for said := []int(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		for _, id := range c.Suspects() {
			if !slices.Contains(said, id) {
				said = append(said, id)
				log.Warn(fmt.Sprintf("replica %d contradicted f+1 others; clients got the right answer; see `tagma status`", id), "replica", id)
			}
		}
	}
}
