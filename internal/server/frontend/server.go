package frontend

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
)

// Server is a gateway whose addresses are open.
type Server struct {
	client            *client.Client
	gateway           *gateway.Gateway
	clients, monitors listeners
}

// Open checks the options and binds their addresses. The caller then calls Run or Start.
func Open(ctx context.Context, c *client.Client, o Options) (*Server, error) {
	if err := o.checkAccess(ctx, c); err != nil {
		return nil, err
	}
	all, secure, err := o.endpoints()
	if err != nil {
		return nil, err
	}
	for _, at := range o.Advertise {
		if !isClientURL(at) {
			return nil, advice.Usage("write https://HOST:PORT, or http, and repeat the flag for each gateway", "--advertise %s is not a client URL", at)
		}
	}
	g, err := o.limits()
	if err != nil {
		return nil, err
	}
	g.Client = c
	name := ""
	if secure {
		if g.TLS, name, err = o.secure(); err != nil {
			return nil, err
		}
	}
	s := &Server{client: c}
	if s.clients, err = listenAll("--listen", all, o.hasCertificate()); err != nil {
		return nil, err
	}
	g.Advertise = s.clients.advertised(name)
	if len(o.Advertise) > 0 {
		g.Advertise, g.Others = o.Advertise[0], o.Advertise[1:]
	}
	if s.gateway, err = gateway.New(g); err != nil {
		s.clients.close()
		return nil, err
	}
	if s.monitors, err = o.listenForMetrics(); err != nil {
		s.gateway.Close()
		s.clients.close()
		return nil, err
	}
	return s, nil
}

// Addresses lists where clients connect, separated by commas.
func (s *Server) Addresses() string { return s.clients.String() }

// Run serves clients and metrics until ctx ends, and then gives the calls in flight the
// time drain to finish.
func (s *Server) Run(ctx context.Context, log *slog.Logger, drain time.Duration) error {
	for _, monitor := range s.monitors {
		defer monitorhttp.Serve(monitor, s.gateway.Monitor(), log)()
	}
	defer context.AfterFunc(ctx, func() {
		draining, cancel := context.WithTimeout(context.Background(), drain)
		defer cancel()
		s.gateway.Shutdown(draining)
	})()
	go accuse(ctx, s.client, log)
	return s.gateway.ServeAll(s.clients...)
}

// Start serves only clients, in the background. stop ends their calls at once.
func (s *Server) Start() (stop func()) {
	served := make(chan error, 1)
	go func() { served <- s.gateway.ServeAll(s.clients...) }()
	return func() {
		s.gateway.Close()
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
