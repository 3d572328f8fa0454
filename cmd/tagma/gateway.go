package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// defaultListen is where etcd's clients look first.
const defaultListen = "127.0.0.1:2379"

func (a *app) gatewayCmd() *cobra.Command {
	at := address{listen: defaultListen}
	var monitoring gatewayMonitoring
	var compaction autoCompaction
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Serve etcd's v3 API for a keyspace",
		Long: `Serve etcd's v3 API, gRPC and JSON on one port, returning only answers that enough
replicas agree on. Applications trust their gateway, so run one on each application host.
It listens on loopback by default. Any other address requires TLS, and either client
certificates (--cacert) or a keyspace with authentication enabled. A compromised gateway
could lie to all its clients. SIGTERM and Ctrl-C let the calls in flight finish first.

History uses disk space until it is compacted. With --auto-compaction-retention the
gateway periodically compacts the whole keyspace. If authentication is enabled, that
needs --user with a user who has the root role.`,
		Example: `  tagma gateway
  etcdctl --endpoints 127.0.0.1:2379 put greeting hello
  tagma gateway --dir /etc/tagma/client --keyspace registry --listen 127.0.0.1:12379
  tagma gateway --listen http://127.0.0.1:2379,unix:///run/tagma/etcd.sock
  tagma gateway --listen 10.0.0.7:2379 --cert gateway.pem --cert-key gateway.key --cacert clients.pem
  tagma gateway --auto-compaction-retention 24h
  tagma gateway --auto-compaction-mode revision --auto-compaction-retention 10000`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := compaction.resolve(); err != nil {
				return err
			}
			collectLess()
			return a.serveGateway(cmd.Context(), at, compaction, monitoring)
		},
	}
	a.clusterFlags(cmd, gateway.Timeout)
	addConfigFlag(cmd)
	monitoring.bind(cmd)
	f := cmd.Flags()
	f.Var(&listFlag{text: &at.listen}, "listen", "`addresses` to listen on: HOST:PORT, or http, https, unix or unixs URLs; separate by commas or repeat; port 0 picks a free port")
	f.DurationVar(&at.options.ProgressInterval, "watch-progress-notify-interval", 10*time.Second, "`interval` of progress notifications for idle watchers; etcd's default is 10m")
	compaction.addFlags(cmd)
	f.StringArrayVar(&at.advertise, "advertise", nil, "client `URL` of this gateway (default: the listen address); repeat to list the keyspace's other gateways")
	f.StringVar(&at.cert, "cert", "", "TLS certificate `file`; reloaded for each connection")
	f.StringVar(&at.key, "cert-key", "", "private key `file` of --cert")
	f.StringVar(&at.cacert, "cacert", "", "CA `file` for verifying client certificates")
	f.BoolVar(&at.options.ClientCertAuth, "client-cert-auth", false, "take a client certificate's common name as the user; needs --cacert and a key with the delegate right")
	f.BoolVar(&at.options.VerifiedReads, "verified-reads", false, "answer serializable reads from the nearest replica, with a proof, even while there is a quorum")
	f.StringVar(&at.maxMemory, "max-memory", "", "`size` of the memory held for clients, e.g. 1GiB (default 4GiB, or 8 times GOMEMLIMIT)")
	f.IntVar(&at.options.MaxConnections, "max-connections", 4096, "`number` of open connections")
	f.IntVar(&at.options.MaxClientConnections, "max-client-connections", 0, "`number` of connections from one IP address (default: a fair share of --max-connections)")
	return cmd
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

// address is where a gateway listens, where clients are told to find it and others, and the
// files with which it greets others than this computer.
type address struct {
	listen, cert, key, cacert string
	advertise                 []string // itself first

	maxMemory string
	options   gateway.Options // those that flags set directly
}

// checkAccess refuses to serve other hosts that need neither a certificate nor a password.
func (at *address) checkAccess(ctx context.Context, c *client.Client) error {
	if at.options.ClientCertAuth && at.cacert == "" {
		return usage("add --cacert, --cert and --cert-key", "--client-cert-auth needs a CA to verify client certificates")
	}
	if at.here() || at.cacert != "" || at.cert == "" || at.key == "" {
		return nil
	}
	result, err := c.As("").Execute(ctx, kv.Access{Do: kv.AccessStatus})
	if rules, _ := result.Reply.(kv.AccessReply); err == nil && !rules.Enabled {
		return usage("run `tagma auth enable` first, or require client certificates with --cacert",
			"--listen %s: authentication is disabled, so anyone who can connect would have full access", at.listen)
	}
	return err
}

// limits returns the options that the flags set, after checking the limits.
func (at *address) limits() (o gateway.Options, err error) {
	o = at.options
	if o.MaxConnections < 0 || o.MaxClientConnections < 0 {
		return o, usage("give a positive number", "--max-connections and --max-client-connections cannot be negative")
	}
	if o.ProgressInterval != 0 && o.ProgressInterval < gateway.MinProgressInterval {
		return o, usage("give a duration such as 10m", "--watch-progress-notify-interval must be at least %v", gateway.MinProgressInterval)
	}
	if at.maxMemory != "" {
		if o.MaxMemory, err = memory.Parse(at.maxMemory); err != nil || o.MaxMemory < 16<<20 {
			return o, usage("give a size such as 1GiB", "--max-memory %q is not a size of at least 16MiB", at.maxMemory)
		}
	}
	return o, nil
}

// here reports whether only this host can connect. It leaves invalid addresses to endpoints.
func (at *address) here() bool {
	all, _ := parseEndpoints("--listen", at.listen)
	return !slices.ContainsFunc(all, func(e endpoint) bool { return !e.local() })
}

func (at *address) hasCertificate() bool { return at.cert != "" || at.key != "" || at.cacert != "" }

// endpoints checks --listen against the TLS flags, and reports whether any address uses TLS.
func (at *address) endpoints() (all []endpoint, secure bool, err error) {
	if all, err = parseEndpoints("--listen", at.listen); err != nil {
		return nil, false, err
	}
	for _, e := range all {
		if e.scheme == "http" && !e.local() {
			return nil, false, usage("use https:// with --cert and --cert-key, or listen on 127.0.0.1: one gateway per host",
				"--listen http://%s: others could use this gateway's key, and it could lie to them", e.address)
		}
		secure = secure || e.secure(at.hasCertificate())
	}
	if at.hasCertificate() && !secure {
		return nil, false, usage("use https:// or unixs://, or omit the certificates", "--listen %s is without TLS, and certificates are given", at.listen)
	}
	return all, secure, nil
}

// secure reads the certificates, and returns the name by which clients call the gateway.
func (at *address) secure() (conf *tls.Config, name string, err error) {
	if (at.cert == "" || at.key == "") && at.here() {
		return nil, "", usage("give --cert and --cert-key", "--listen %s: TLS needs a certificate and its key", at.listen)
	} else if at.cert == "" || at.key == "" {
		return nil, "", usage("give --cert and --cert-key, with --cacert to require client certificates, or none of them and listen on 127.0.0.1: one gateway per host",
			"--listen %s: others could use this gateway's key, and it could lie to them", at.listen)
	}
	pair, err := loadKeyPair(at.cert, at.key)
	if err != nil {
		return nil, "", err
	}
	conf = &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			pair, err := loadKeyPair(at.cert, at.key)
			return &pair, err
		}}
	if at.cacert != "" {
		conf.ClientAuth = tls.RequireAndVerifyClientCert
		if conf.ClientCAs, err = authority(at.cacert); err != nil {
			return nil, "", err
		}
	}
	switch leaf := pair.Leaf; {
	case len(leaf.DNSNames) > 0 && !strings.HasPrefix(leaf.DNSNames[0], "*"):
		name = leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		name = leaf.IPAddresses[0].String()
	default:
		return nil, "", usage("name a certificate with the gateway's name or address", "%s has no usable DNS name or IP address (subject alternative name)", at.cert)
	}
	return conf, name, nil
}

// newGateway makes a gateway and the listeners that it is to serve.
func newGateway(c *client.Client, at address) (*gateway.Gateway, listeners, error) {
	all, secure, err := at.endpoints()
	if err != nil {
		return nil, nil, err
	}
	for _, at := range at.advertise {
		if !isClientURL(at) {
			return nil, nil, usage("write https://HOST:PORT, or http, and repeat the flag for each gateway", "--advertise %s is not a client URL", at)
		}
	}
	o, err := at.limits()
	if err != nil {
		return nil, nil, err
	}
	o.Client = c
	name := ""
	if secure {
		if o.TLS, name, err = at.secure(); err != nil {
			return nil, nil, err
		}
	}
	l, err := listenAll("--listen", all, at.hasCertificate())
	if err != nil {
		return nil, nil, err
	}
	if o.Advertise = l.advertised(name); len(at.advertise) > 0 {
		o.Advertise, o.Others = at.advertise[0], at.advertise[1:]
	}
	g, err := gateway.New(o)
	if err != nil {
		l.close()
	}
	return g, l, err
}
