package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo"
)

// DynamoDBOptions are the settings of [Gateway.NewDynamoDB].
type DynamoDBOptions struct {
	// Keyspace is the one to which the tables belong, "dynamodb" by default. Only gateways may write to them.
	Keyspace string
	// Clients are the keys that applications may use, each with its [DynamoDBCredentials]. The default is
	// the gateway's own. The caller closes them.
	Clients []*client.Client
	// StaleReads, if it is positive, gives GetItem, BatchGetItem, Query and Scan without ConsistentRead the
	// guarantee of [client.Client.GetStale] with that maxAge. By default they are linearizable.
	StaleReads time.Duration

	_ struct{} // so that fields can be added
}

// DynamoDBCredentials returns the access key ID and the secret access key that stand for a client's key.
func DynamoDBCredentials(c *client.Client) (id, secret string) { return dynamo.Credentials(c) }

// DynamoDB serves DynamoDB's API on listeners of its own. It shares a gateway's limits on memory and
// connections, its certificate, its log and its metrics. Requests are signed, so it asks for no client certificate.
type DynamoDB struct {
	api     *dynamo.Server
	process *process
	tls     *tls.Config // nil without a certificate
	ports   *splitter
	http    *http.Server
	reads   replyPool // in units of itemToken

	client   *client.Client // the gateway's own, for health checks
	writes   writeMonitor
	checking sync.Once // starts writes

	running context.Context // ends at Shutdown or Close
	stop    context.CancelFunc
}

// NewDynamoDB makes the server of DynamoDB's API. A gateway, or a [Set], can have one.
func (g *Gateway) NewDynamoDB(o DynamoDBOptions) (*DynamoDB, error) {
	if len(o.Clients) == 0 {
		o.Clients = []*client.Client{g.o.Client}
	}
	o.Keyspace = cmp.Or(o.Keyspace, dynamo.DefaultKeyspace)
	p := g.process
	d := &DynamoDB{process: p, client: g.o.Client.Keyspace(o.Keyspace), tls: withoutClientCertificates(g.o.TLS), ports: newSplitter(p.table, p.handshakes)}
	api, err := dynamo.New(dynamo.Options{Keyspace: o.Keyspace, Clients: o.Clients, Log: p.log, Slow: p.slow, StaleReads: o.StaleReads, Ready: d.Ready})
	if err != nil {
		return nil, err
	} else if p.dynamoDB.Register(api.Metrics()) != nil {
		return nil, errors.New("gateway: it already serves DynamoDB's API; give that server more listeners or clients")
	}
	p.tables.MustRegister(api.TableMetrics())
	d.reads = newPool(p.table.budget.limit/8, itemToken)
	d.api = api
	d.writes.wanted = make(chan struct{}, 1)
	d.running, d.stop = context.WithCancel(context.Background())
	d.ports.grpc.close() // so HTTP/2 is turned away
	d.http = &http.Server{Handler: api.Handler(d.admit), ConnContext: withConnection, ConnState: meterHeaders,
		ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: maxHeader, MaxHeaderValueCount: maxHeader}
	return d, nil
}

func withoutClientCertificates(conf *tls.Config) *tls.Config {
	if conf == nil {
		return nil
	}
	outer := conf.Clone()
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		current, err := configFor(conf, hello)
		if err != nil {
			return nil, err
		}
		current = current.Clone()
		current.ClientAuth, current.VerifyPeerCertificate, current.VerifyConnection = tls.NoClientCert, nil, nil
		// A session from here must not be resumed where a certificate is required.
		current.NextProtos, current.SessionTicketsDisabled = []string{"http/1.1"}, true
		return current, nil
	}
	return outer
}

// Serve answers connections, builds indexes and deletes expired items, until Close or Shutdown. It closes the listeners. Call it once.
func (d *DynamoDB) Serve(listeners ...Listener) error {
	defer d.process.enforce()()
	defer fdlimit.Process.Hold(len(listeners))()
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() { d.api.Maintain(memory.WithMeter(d.running, taskMeter{d.process.table})) })
	for _, given := range listeners {
		var l net.Listener = directly{given.Listener}
		if d.tls != nil && !given.Plaintext {
			l = tls.NewListener(l, d.tls)
		}
		all.Go(func() { _ = d.ports.serve(d.running, l) }) // it ends only with its context
	}
	err := d.http.Serve(d.ports.http)
	if d.running.Err() == nil {
		d.Close()
		return err
	}
	<-d.ports.over
	return nil
}

// Monitor is [Gateway.Monitor] for a process that serves only this API.
func (d *DynamoDB) Monitor() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", d.process.monitorMetrics())
	handleHealth(mux, d.tls, d.health)
	return mux
}

// Ready returns nil if the /readyz of Monitor would succeed, and otherwise the reason.
func (d *DynamoDB) Ready(ctx context.Context) error {
	if d.tls != nil {
		if err := checkExpiry(d.tls); err != nil {
			return err
		}
	}
	return d.health(ctx, false, false)
}

// health asks whether one group orders requests. It reads no keyspace, because the gateway's key may be confined
// to a few tables, and it uses no key of an application, whose revocation must not stop the others.
func (d *DynamoDB) health(ctx context.Context, serializable, _ bool) error {
	if d.running.Err() != nil {
		return errors.New("the gateway is shutting down")
	} else if serializable {
		return nil
	}
	d.checking.Do(func() {
		go d.writes.run(d.running, d.process.log, func(ctx context.Context) error { return orderNothing(ctx, d.client) }, func() bool { return false })
	})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.running, cancel)()
	return d.writes.check(ctx)
}

// Close ends all requests.
func (d *DynamoDB) Close() {
	d.stop()
	_ = d.http.Close()  // its listener is a queue, which cannot fail
	_ = d.ports.Close() // likewise
}

// Shutdown stops accepting connections, lets the requests in flight finish, and then closes the server, at the latest when ctx ends.
func (d *DynamoDB) Shutdown(ctx context.Context) {
	defer d.Close()
	d.stop()
	d.ports.awaitFirstCalls(ctx)
	_ = d.http.Shutdown(ctx) // fails only with ctx
}
