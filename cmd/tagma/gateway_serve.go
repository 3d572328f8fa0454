package main

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/monitorhttp"
)

// gatewayMonitoring holds the gateway's flags for logs and metrics.
type gatewayMonitoring struct {
	logs    logFlags
	metrics string
}

func (m *gatewayMonitoring) bind(cmd *cobra.Command) {
	m.logs.bind(cmd.Flags())
	cmd.Flags().StringVar(&m.metrics, "metrics", "", "`HOST:PORT` for metrics and health checks only, without authentication; may be remote")
}

// serveGateway runs a gateway and its background work until ctx ends.
func (a *app) serveGateway(ctx context.Context, at address, compaction autoCompaction, m gatewayMonitoring) error {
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
		if m.metrics != "" {
			monitor, err := net.Listen("tcp", m.metrics)
			if err != nil {
				g.Close()
				return errors.Join(&failure{cause: "cannot listen for metrics: " + err.Error(), next: "choose another HOST:PORT with --metrics"}, l.Close())
			}
			defer monitorhttp.Serve(monitor, g.Monitor(), log)()
		}
		if m.logs.format == "json" {
			log.Info("serving etcd's API", "keyspace", a.keyspace, "address", l.Addr().String())
		} else { // scripts read the port from this line
			_, _ = fmt.Fprintf(a.err, "serving etcd's API for keyspace %q at %s; Ctrl-C stops\n", a.keyspace, l.Addr())
		}
		if !at.here() {
			log.Warn("this gateway serves other hosts and could lie to all of them if compromised; one gateway per host is safer")
		}
		defer context.AfterFunc(ctx, g.Close)()
		go accuse(ctx, c, log)
		go compaction.run(ctx, c, func(err error) { log.Error("auto-compaction failed: " + err.Error()) })
		return g.Serve(l)
	})
}
