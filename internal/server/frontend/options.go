package frontend

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// DefaultListen is where etcd's clients look first.
const DefaultListen = "127.0.0.1:2379"

// NoListen, as Options.Listen, leaves the client's keyspace without an address for etcd's API.
const NoListen = "none"

// Options say where a gateway listens, and how it treats its clients.
type Options struct {
	Keyspace          string           // the name of the client's keyspace; needed only with Serve
	Listen, Metrics   string           // comma-separated addresses; Metrics may be empty, and Listen with Serve
	Serve             []string         // further keyspaces, each as KEYSPACE=ADDRESSES
	Cert, Key, CACert string           // files
	MetricsTLS        *files.ServerTLS // for all of Metrics; nil for none
	Advertise         []string         // client URLs, this gateway's first; KEYSPACE=URL for those of Serve
	MaxMemory         string           // a size such as 1GiB; empty for the default
	StaleReads        time.Duration    // of both APIs; see gateway.Gateway.AllowStaleReads and CheckStaleReads
	SlowCall          time.Duration    // see gateway.Gateway.LogSlowCalls
	Compacts          bool             // the caller compacts each keyspace, for which its key needs admin
	Gateway           gateway.Options  // Open sets its client, TLS and URLs
	DynamoDB          DynamoDBOptions
}

// maxStaleReads bounds Options.StaleReads, which is also how long a revoked user can go on reading. More would save nothing.
const maxStaleReads = time.Hour

// CheckStaleReads refuses a bad value of Options.StaleReads.
func CheckStaleReads(maxAge time.Duration) error {
	if maxAge < 0 || maxAge > maxStaleReads {
		return advice.Usage("give a duration such as 5s, or 0 for no stale reads", "--stale-reads %v is not between 0 and 1h", maxAge)
	}
	return nil
}

// needsAuth reports whether other hosts reach a keyspace without a certificate.
func (o *Options) needsAuth(s site) bool {
	return !allLocal(s.endpoints) && o.CACert == "" && o.Cert != "" && o.Key != ""
}

// checkAccess refuses to serve other hosts that need neither a certificate nor a password. With
// Serve it also refuses a keyspace that the key may not use, unless the cluster does not answer.
func (o *Options) checkAccess(ctx context.Context, c *client.Client, s site) error {
	needsAuth := o.needsAuth(s)
	if len(o.Serve) > 0 {
		c = c.Keyspace(s.keyspace)
	} else if !needsAuth {
		return nil
	}
	result, err := c.As("").Execute(ctx, kv.Access{Do: kv.AccessStatus})
	if !needsAuth && !errors.Is(err, client.ErrDenied) {
		return nil
	}
	if rules, _ := result.Reply.(kv.AccessReply); err == nil && !rules.Enabled {
		return advice.Usage("run `tagma auth enable` first, or require client certificates with --cacert",
			"%s: authentication is disabled, so anyone who can connect would have full access", s.given)
	}
	return err
}

// checkCompaction refuses a key that could never compact a keyspace, whose history would grow until the disks are full.
// A gateway may start before the nodes, so it passes if they do not answer.
func (o *Options) checkCompaction(ctx context.Context, c *client.Client, s site) error {
	if !o.Compacts {
		return nil
	}
	if len(o.Serve) > 0 {
		c = c.Keyspace(s.keyspace)
	}
	err := c.ControlPlane().RequireAdmin(ctx)
	if !errors.Is(err, client.ErrDenied) {
		return nil
	}
	cause, next := advice.Split(err)
	return advice.Wrap(err, "leave out that flag, or else "+next, "--auto-compaction-retention needs the admin right: %s", cause)
}

// limits returns the options that the flags set, after checking the limits.
func (o *Options) limits() (g gateway.Options, err error) {
	g = o.Gateway
	if g.ClientCertAuth && o.CACert == "" {
		return g, advice.Usage("add --cacert, --cert and --cert-key", "--client-cert-auth needs a CA to verify client certificates")
	}
	if g.MaxConnections < 0 || g.MaxClientConnections < 0 {
		return g, advice.Usage("give a positive number", "--max-connections and --max-client-connections cannot be negative")
	}
	if g.ProgressInterval != 0 && g.ProgressInterval < gateway.MinProgressInterval {
		return g, advice.Usage("give a duration such as 10m", "--watch-progress-notify-interval must be at least %v", gateway.MinProgressInterval)
	}
	for _, host := range g.HostWhitelist {
		if host = strings.TrimSpace(host); host == "" || host != "*" && strings.ContainsAny(host, "*/ ") {
			return g, advice.Usage("give whole names without a scheme, separated by commas", "--host-whitelist %q is not a host name", host)
		}
	}
	if o.MaxMemory != "" {
		if g.MaxMemory, err = memory.Parse(o.MaxMemory); err != nil || g.MaxMemory < 16<<20 {
			return g, advice.Usage("give a size such as 1GiB", "--max-memory %q is not a size of at least 16MiB", o.MaxMemory)
		}
	}
	return g, nil
}

// Local reports whether only this host can connect. It leaves invalid addresses to endpoints.
func (o *Options) Local() bool {
	all, _ := parseEndpoints(o.addresses())
	return allLocal(all)
}

func allLocal(all []endpoint) bool {
	return !slices.ContainsFunc(all, func(e endpoint) bool { return !e.local() })
}

// listens reports whether Listen is to be read as addresses.
func (o *Options) listens() bool {
	return o.Listen != NoListen && (o.Listen != "" || len(o.Serve) == 0)
}

// addresses lists those of all keyspaces and APIs, and says what errors call them.
func (o *Options) addresses() (flag, list string) {
	var flags, lists []string
	if o.listens() {
		flags, lists = append(flags, "--listen"), append(lists, o.Listen)
	}
	for _, text := range o.Serve {
		_, addresses, _ := strings.Cut(text, "=")
		flags, lists = append(flags, "--serve"), append(lists, addresses)
	}
	if o.DynamoDB.Listen != "" {
		flags, lists = append(flags, "--dynamodb-listen"), append(lists, o.DynamoDB.Listen)
	}
	return strings.Join(slices.Compact(flags), " or "), strings.Join(lists, ",")
}

func (o *Options) hasCertificate() bool { return o.Cert != "" || o.Key != "" || o.CACert != "" }

// endpoints checks the addresses against the TLS flags, and reports whether any address uses TLS.
func (o *Options) endpoints() (all []endpoint, secure bool, err error) {
	flag, list := o.addresses()
	if all, err = parseEndpoints(flag, list); err != nil {
		return nil, false, err
	}
	for _, e := range all {
		if e.scheme == "http" && !e.local() {
			return nil, false, advice.Usage("use https:// with --cert and --cert-key, or listen on 127.0.0.1: one gateway per host",
				"%s http://%s: others could use this gateway's key, and it could lie to them", flag, e.address)
		}
		secure = secure || e.secure(o.hasCertificate())
	}
	if o.hasCertificate() && !secure {
		return nil, false, advice.Usage("use https:// or unixs://, or omit the certificates", "%s %s is without TLS, and certificates are given", flag, list)
	}
	return all, secure, nil
}

// secure reads the certificates, and returns the name by which clients call the gateway.
func (o *Options) secure() (conf *files.ServerTLS, name string, err error) {
	flag, list := o.addresses()
	if (o.Cert == "" || o.Key == "") && o.Local() {
		return nil, "", advice.Usage("give --cert and --cert-key", "%s %s: TLS needs a certificate and its key", flag, list)
	} else if o.Cert == "" || o.Key == "" {
		return nil, "", advice.Usage("give --cert and --cert-key, with --cacert to require client certificates, or none of them and listen on 127.0.0.1: one gateway per host",
			"%s %s: others could use this gateway's key, and it could lie to them", flag, list)
	}
	if conf, err = files.OpenServerTLS(o.Cert, o.Key, o.CACert); err != nil {
		return nil, "", err
	}
	pair, err := conf.Certificate()
	if err != nil {
		return nil, "", err
	}
	switch leaf := pair.Leaf; {
	case len(leaf.DNSNames) > 0 && !strings.HasPrefix(leaf.DNSNames[0], "*"):
		name = leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		name = leaf.IPAddresses[0].String()
	default:
		return nil, "", advice.Usage("name a certificate with the gateway's name or address", "%s has no usable DNS name or IP address (subject alternative name)", o.Cert)
	}
	return conf, name, nil
}

func (o *Options) listenForMetrics() (listeners, error) {
	if o.Metrics == "" {
		return nil, nil
	}
	all, err := parseEndpoints("--metrics", o.Metrics)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(all, func(e endpoint) bool { return e.scheme != "" && e.secure(false) != (o.MetricsTLS != nil) }) {
		return nil, advice.Usage("use https:// or unixs:// with --metrics-cert, and http:// or unix:// without it", "--metrics %s: the scheme does not match the TLS flags", o.Metrics)
	}
	return listenAll("--metrics", all, false)
}
