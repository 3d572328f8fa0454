package main

import (
	"context"
	"fmt"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
)

// gatewayMonitoring holds the gateway's flags for logs and metrics.
type gatewayMonitoring struct {
	logs    logFlags
	metrics string
}

func (m *gatewayMonitoring) bind(cmd *cobra.Command) {
	m.logs.bind(cmd.Flags())
	cmd.Flags().Var(&listFlag{text: &m.metrics}, "metrics", "`addresses` for metrics and health checks only, as for --listen but without TLS or authentication; may be remote")
}

func (m *gatewayMonitoring) listen() (listeners, error) {
	if m.metrics == "" {
		return nil, nil
	}
	all, err := parseEndpoints("--metrics", m.metrics)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(all, func(e endpoint) bool { return e.scheme != "" && e.secure(false) }) {
		return nil, usage("use http:// or unix://", "--metrics %s: the metrics listener has no TLS", m.metrics)
	}
	return listenAll("--metrics", all, false)
}

// serveGateway runs a gateway and its background work until ctx ends.
func (a *app) serveGateway(ctx context.Context, at address, compaction autoCompaction, m gatewayMonitoring) error {
	signal.Ignore(syscall.SIGPIPE) // the log's reader may exit
	log, flush, err := a.openLog(m.logs)
	if err != nil {
		return err
	}
	return a.with(func(c *client.Client) error {
		defer flush()
		if err := at.checkAccess(ctx, c); err != nil {
			return err
		}
		g, l, err := newGateway(c, at)
		if err != nil {
			return err
		}
		monitors, err := m.listen()
		if err != nil {
			g.Close()
			l.close()
			return err
		}
		for _, monitor := range monitors {
			defer monitorhttp.Serve(monitor, g.Monitor(), log)()
		}
		if m.logs.format == "json" {
			log.Info("serving etcd's API", "keyspace", a.keyspace, "address", l.String())
		} else { // scripts read the port from this line
			_, _ = fmt.Fprintf(a.err, "serving etcd's API for keyspace %q at %s; Ctrl-C stops\n", a.keyspace, l)
		}
		if !at.here() {
			log.Warn("this gateway serves other hosts and could lie to all of them if compromised; one gateway per host is safer")
		}
		defer context.AfterFunc(ctx, func() {
			draining, cancel := context.WithTimeout(context.Background(), a.timeout+time.Second)
			defer cancel()
			g.Shutdown(draining)
		})()
		go accuse(ctx, c, log)
		go compaction.run(ctx, c, func(err error) { log.Error("auto-compaction failed: " + err.Error()) })
		return g.ServeAll(l...)
	})
}
