package cli

import (
	"cmp"
	"context"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/base/sdnotify"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/frontend"
)

const gatewayHelp = `Serve etcd's v3 API, gRPC and JSON on one port, returning only answers that enough
replicas agree on. Applications trust their gateway, so run one on each application host.
It listens on loopback by default. Any other address requires TLS, and either client
certificates (--cacert) or a keyspace with authentication enabled. A compromised gateway
could lie to all its clients. SIGTERM and Ctrl-C let the calls in flight finish first.

With --serve, one process serves several keyspaces, each on its own addresses. They share
the links to the cluster, the certificates and the limits. The keyspace of --keyspace is
then served only if that flag or --listen is set. An address leads only to its own
keyspace, except that a transaction at /v1/txn may span those of --txn-keyspaces.

--dynamodb-listen adds DynamoDB's API, whose tables span all groups. Its requests are
signed with the access key that tagma client credentials prints, so beyond loopback it
needs only --cert and --cert-key. Add --listen none to serve nothing else.

History uses disk space until it is compacted. With --auto-compaction-retention the
gateway periodically compacts each keyspace that is not permanent, and does not
start unless its key has the admin right. If authentication is enabled, that also
needs --user with a user who has the root role.

etcd's --listen-client-urls, --cert-file, --key-file, --trusted-ca-file and
--listen-metrics-urls work too. For its other flags, the error names the equivalent.`

const staleReadsHelp = "let the nearest replicas answer serializable reads, and DynamoDB's without ConsistentRead, with data of at most this `age`, e.g. 5s (0 disables)"

func (a *app) gatewayCmd() *cobra.Command {
	o := frontend.Options{Listen: frontend.DefaultListen}
	var logs logFlags
	var compaction autoCompaction
	var metricsTLS tlsFlags
	var dynamoDBKeys []string
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Serve etcd's v3 API for one or more keyspaces",
		Long:  gatewayHelp,
		Example: `  tagma gateway
  etcdctl --endpoints 127.0.0.1:2379 put greeting hello
  tagma gateway --dir /etc/tagma/client --keyspace registry --listen 127.0.0.1:12379
  tagma gateway --serve k8s=127.0.0.1:2379 --serve k8s-events=127.0.0.1:2479
  tagma gateway --serve orders=127.0.0.1:2379 --serve stock=127.0.0.1:2479 --txn-keyspaces orders,stock
  tagma gateway --listen http://127.0.0.1:2379,unix:///run/tagma/etcd.sock
  tagma gateway --listen 10.0.0.7:2379 --cert gateway.pem --cert-key gateway.key --cacert clients.pem
  tagma gateway --listen none --dynamodb-listen 127.0.0.1:8000 --dynamodb-key billing
  tagma gateway --auto-compaction-retention 24h
  tagma gateway --auto-compaction-mode revision --auto-compaction-retention 10000`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := a.checkEtcdSettings(cmd, o.Metrics); err != nil {
				return err
			}
			if err := cmp.Or(compaction.resolve(), frontend.CheckStaleReads(o.StaleReads), checkSlowCall(o.SlowCall)); err != nil {
				return err
			}
			if o.MetricsTLS, err = metricsTLS.open(); err != nil {
				return err
			}
			o.Keyspace = a.keyspace
			if len(o.Serve) > 0 && !cmd.Flags().Changed("listen") && !cmd.Flags().Changed("keyspace") {
				o.Listen = ""
			}
			if collectLess(o.HeapLimit()) {
				go o.FollowLoad(cmd.Context())
			}
			return a.serveGateway(cmd.Context(), o, dynamoDBKeys, compaction, logs)
		},
	}
	a.clusterFlags(cmd, gateway.Timeout)
	addConfigFlag(cmd)
	acceptEtcdFlags(cmd)
	f := cmd.Flags()
	logs.bind(f)
	f.Var(&listFlag{text: &o.Metrics}, "metrics", "`addresses` for metrics and health checks only, written as for --listen; may be remote")
	metricsTLS.bind(f, "metrics-", "--metrics")
	f.Var(&listFlag{text: &o.Listen}, "listen", "`addresses` to listen on: HOST:PORT, or http, https, unix or unixs URLs; separate by commas or repeat; port 0 picks a free port; none for no address")
	f.StringArrayVar(&o.Serve, "serve", nil, "`KEYSPACE=ADDRESSES` to serve, with addresses as for --listen; may be repeated")
	f.StringSliceVar(&o.Gateway.TxnKeyspaces, "txn-keyspaces", nil, "`names` of served keyspaces that /v1/txn may combine; it then reaches each from the addresses of the others")
	f.Var(&listFlag{text: &o.DynamoDB.Listen}, "dynamodb-listen", "`addresses` for DynamoDB's API, written as for --listen")
	f.StringVar(&o.DynamoDB.Keyspace, "dynamodb-keyspace", dynamo.DefaultKeyspace, "`name` of the keyspace to which DynamoDB's tables belong")
	f.StringArrayVar(&dynamoDBKeys, "dynamodb-key", nil, "client `directory` whose key DynamoDB's clients may use, in place of the gateway's own; may be repeated")
	f.DurationVar(&o.Gateway.ProgressInterval, "watch-progress-notify-interval", 10*time.Second, "`interval` of progress notifications for idle watchers; etcd's default is 10m")
	compaction.addFlags(cmd)
	f.StringArrayVar(&o.Advertise, "advertise", nil, "client `URL` of this gateway (default: the listen address); repeat to list the keyspace's other gateways; KEYSPACE=URL with --serve")
	f.StringVar(&o.Cert, "cert", "", "TLS certificate `file`; reloaded for each connection")
	f.StringVar(&o.Key, "cert-key", "", "private key `file` of --cert")
	f.StringVar(&o.CACert, "cacert", "", "CA `file` for verifying client certificates; reloaded for each connection")
	f.StringSliceVar(&o.Gateway.HostWhitelist, "host-whitelist", nil, "host `names` besides loopback that HTTP requests without TLS may address, as through a proxy; * admits all")
	f.BoolVar(&o.Gateway.ClientCertAuth, "client-cert-auth", false, "take a client certificate's common name as the user; needs --cacert and a key with the delegate right")
	f.BoolVar(&o.Gateway.VerifiedReads, "verified-reads", false, "answer serializable reads from the nearest replica, with a proof, even while there is a quorum")
	f.DurationVar(&o.StaleReads, "stale-reads", 0, staleReadsHelp)
	f.DurationVar(&o.SlowCall, "warning-unary-request-duration", monitorhttp.DefaultSlowCall, "`duration` from which a call is logged as slow; etcd's default is 300ms")
	f.StringVar(&o.MaxMemory, "max-memory", "", "`size` of the memory held for clients, e.g. 1GiB (default 4GiB, or 8 times GOMEMLIMIT; at most half of a cgroup's limit)")
	f.IntVar(&o.Gateway.MaxConnections, "max-connections", 0, "`number` of open connections (default: as many as --max-memory and the limit on open files allow)")
	f.IntVar(&o.Gateway.MaxClientConnections, "max-client-connections", 0, "`number` of connections from one IP address (default: a fair share)")
	return cmd
}

func checkSlowCall(threshold time.Duration) error {
	if threshold < 0 {
		return usage("give a duration such as 500ms, or 0 for the default", "--warning-unary-request-duration %v is negative", threshold)
	}
	return nil
}

// serveGateway runs a gateway and its background work until ctx ends.
func (a *app) serveGateway(ctx context.Context, o frontend.Options, dynamoDBKeys []string, compaction autoCompaction, logs logFlags) error {
	signal.Ignore(syscall.SIGPIPE) // the log's reader may exit
	log, flush, err := a.openLog(logs)
	if err != nil {
		return err
	}
	o.Gateway.Log, o.Compacts = log, compaction.retention != retention{}
	return a.with(func(c *client.Client) (err error) {
		defer flush()
		ctx, refusal := a.whileStore(ctx, c)
		defer func() { err = cmp.Or(refusal(), err) }()
		o.DynamoDB.Clients, err = a.openDynamoDBKeys(c, dynamoDBKeys)
		for _, key := range o.DynamoDB.Clients {
			defer key.Close()
		}
		if err != nil {
			return err
		}
		s, err := frontend.Open(ctx, c, o)
		if err != nil {
			return err
		}
		announce := func(api, keyspace, addresses string) {
			if logs.format == "json" {
				log.Info("serving "+api+"'s API", "keyspace", keyspace, "address", addresses)
			} else { // scripts read the port from this line
				_, _ = fmt.Fprintf(a.err, "serving %s's API for keyspace %q at %s; Ctrl-C stops\n", api, keyspace, addresses)
			}
		}
		for keyspace, addresses := range s.Keyspaces {
			announce("etcd", keyspace, addresses)
			go compaction.run(ctx, c.Keyspace(keyspace).As(a.user), func(err error) { logCompaction(log, keyspace, err) })
		}
		if addresses := s.DynamoDBAddresses(); addresses != "" {
			announce("DynamoDB", o.DynamoDB.Keyspace, addresses)
		}
		if !o.Local() {
			log.Warn("this gateway serves other hosts and could lie to all of them if compromised; one gateway per host is safer")
		}
		if report := sdnotify.Reporter(log); report != nil {
			go s.ReportStartup(ctx, report)
		}
		return s.Run(ctx, log, a.timeout+time.Second)
	})
}
