package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

const (
	// Timeout is how long an operation may take, as in etcd: that of the Client.
	Timeout = 7 * time.Second
	// MinProgressInterval is the shortest Options.ProgressInterval, as in etcd.
	MinProgressInterval = 100 * time.Millisecond

	maxRequest = kv.OpCeiling + 512<<10 // bytes of a message; the cluster applies its own limit
	maxStreams = 16_384                 // calls at once over one connection; see streamLimit
	maxHeader  = 64 << 10               // bytes before a request, which also bound its number of header lines
	maxIdle    = 10 * time.Minute       // without a call; clients connect again when they want to
	window     = 256 << 10              // bytes that a stream may be ahead; a connection has 64 times as many on their way. Were they not fixed, gRPC would ping at every request
	workers    = 256                    // goroutines that are kept for calls: new ones have to grow their stacks
)

// Options of a Gateway.
type Options struct {
	Client    *client.Client // of the keyspace to serve; the caller closes it
	Advertise string         // where clients find this gateway: a URL
	Others    []string       // and where others that serve the keyspace; any number
	TLS       *tls.Config    // who may call from elsewhere; nil: only this computer, in clear

	// ClientCertAuth makes the common name of a verified client certificate the user
	// of calls without a token. Client's key needs the delegate right.
	ClientCertAuth bool
	// VerifiedReads answers serializable ranges from the nearest replica, with a proof,
	// even while there is a quorum. Client's key needs the right to proofs.
	VerifiedReads bool
	// MaxMemory limits the bytes held for clients. Above half of it, new calls of the
	// connections that hold the most are refused. The default is 8 times the Go memory limit, or 4 GiB without one,
	// but at most half of the memory limit of the process's cgroup.
	MaxMemory int64
	// MaxConnections limits the open connections, or MaxMemory does if it is 0. The process's limit on
	// open files always does. At a limit, IP addresses with few connections displace those with many.
	MaxConnections int
	// MaxClientConnections limits the connections from one IP address, unless it is 0.
	MaxClientConnections int
	// ProgressInterval is the time between progress notifications for an idle watcher that
	// asks for them: 10 s by default, and at least MinProgressInterval.
	ProgressInterval time.Duration
	// TxnKeyspaces names keyspaces of a Set that one transaction of the HTTP API may combine.
	// Whoever is admitted to one of them can then reach the others, subject to their own users
	// and roles. By default a gateway leads only to its own keyspace and that keyspace's tables.
	TxnKeyspaces []string
	// HostWhitelist names the hosts, besides loopback, that HTTP requests over TCP without TLS may
	// address, such as a reverse proxy's name for the gateway. Case and ports are ignored.
	// "*" admits all, and so gives up the protection against DNS rebinding.
	HostWhitelist []string
	// Log receives failed TLS handshakes, at most ten per minute, and the calls without a login
	// that the gateway refuses by itself, about one per second. It also gets the start and the end
	// of each outage and of each lack of space, each limit that clients begin to meet, and slow calls. It may be nil.
	Log *slog.Logger
}

// Gateway serves etcd's API.
type Gateway struct {
	o       Options
	header  pb.ResponseHeader // without a revision
	members []*pb.Member      // the gateways, by ID, ascending
	users   users
	counts  counts
	lists   equalReads[wholeRange]
	pages   equalReads[client.TablePage] // of /v1/range
	checks  equalReads[kv.Result]        // of the rights to tables, and of shared leases
	leases  leasePool                    // of the puts of /v1 that have a ttl
	tables  tableCache                   // of /v1
	rpcs    rpcMetrics
	grpc    *grpc.Server
	http    *http.Server
	self    *grpc.ClientConn // see dialSelf
	ports   *splitter
	quorum  *quorumMonitor
	leader  *leaderMonitor
	vitals  *vitals
	writes  writeMonitor
	noSpace spaceLog

	process   *process
	admission *admission // the process's
	logins    *fairQueue // the process's

	keyspace string               // its name in a Set, and otherwise empty
	partners map[string]*Gateway  // by name, the other TxnKeyspaces if this is one of them
	series   prometheus.Collector // the metrics of this keyspace

	running context.Context // ends at Shutdown or Close
	stop    context.CancelFunc

	watching sync.Once // starts watchOutages

	requireAuth bool          // see RequireAuth
	staleReads  time.Duration // see AllowStaleReads
}

// New makes a gateway. Serve runs it.
func New(o Options) (*Gateway, error) {
	if len(o.TxnKeyspaces) > 0 {
		return nil, errors.New("gateway: a single gateway has no other keyspaces for transactions; use NewSet, or leave TxnKeyspaces empty")
	}
	p, err := newProcess(o)
	if err != nil {
		return nil, err
	}
	return p.newGateway(o, "")
}

func (p *process) newGateway(o Options, keyspace string) (*Gateway, error) {
	if o.ProgressInterval = cmp.Or(o.ProgressInterval, progressEvery); o.ProgressInterval < MinProgressInterval {
		return nil, errors.New("gateway: the progress interval is below 100 ms; use 0 for the default")
	}
	o.Client = o.Client.ControlPlane().WithLogins(nil).As("") // who calls says for whom, and its login stays in the gateway
	cfg := o.Client.Config()
	quorum := newQuorumMonitor()
	g := &Gateway{o: o, members: members(o), users: newUsers(o, &quorum.terms, newTokenCache(p.table.budget, p.table.limitLog)), quorum: quorum,
		process: p, admission: p.admission, logins: p.logins, keyspace: keyspace}
	g.header.ClusterId = binary.BigEndian.Uint64(cfg.Cluster[:])
	g.header.MemberId = memberID(o.Advertise)
	g.header.RaftTerm = 1
	g.ports, g.vitals, g.leader = newSplitter(p.table, p.handshakes), newVitals(o.Client), newLeaderMonitor(g.members, g.header.MemberId, o.TLS)
	g.writes.wanted, g.noSpace = make(chan struct{}, 1), make(spaceLog, 1)
	g.running, g.stop = context.WithCancel(context.Background())
	g.grpc = grpc.NewServer(
		grpc.MaxRecvMsgSize(maxRequest), grpc.MaxSendMsgSize(1<<31-1), grpc.MaxConcurrentStreams(streamLimit(p.table.budget)), grpc.MaxHeaderListSize(maxHeader),
		grpc.ConnectionTimeout(5*time.Second), grpc.InTapHandle(g.admission.admitStream), grpc.ReadBufferSize(0), // see useHTTP2
		grpc.ForceServerCodecV2(countedCodec{newMeteredCodec(), &g.rpcs}),
		grpc.ChainUnaryInterceptor(handleLongRange, g.logSlowUnary, g.quorum.guardUnary, g.requireAuthUnary),
		grpc.ChainStreamInterceptor(g.rpcs.countStream, meterStream, g.endAtShutdown, g.quorum.guardStream, g.requireAuthStream),
		grpc.NumStreamWorkers(workers), grpc.StaticStreamWindowSize(window), grpc.StaticConnWindowSize(64*window),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}), // clients ask every 10 s
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 2 * time.Hour, Timeout: 20 * time.Second, MaxConnectionIdle: maxIdle}),
	)
	services := g.rpcs.count(g.admission.guard(g.grpc))
	pb.RegisterKVServer(services, &kvServer{g: g})
	pb.RegisterLeaseServer(services, &leaseServer{g: g})
	pb.RegisterWatchServer(services, &watchServer{g: g})
	pb.RegisterClusterServer(services, &clusterServer{g: g})
	pb.RegisterAuthServer(services, &authServer{g: g})
	pb.RegisterMaintenanceServer(services, &statusCache{maintenanceServer: &maintenanceServer{g: g}})
	lock.RegisterLockServer(services, &lockServer{g: g})
	election.RegisterElectionServer(services, &electionServer{g: g})
	grpc_health_v1.RegisterHealthServer(services, health.NewServer())
	reflection.Register(g.grpc)
	g.series = g.newSeries()
	var err error
	g.http, err = g.newHTTP()
	return g, err
}

// allowed refuses who is no user, or does not have a role, once there are access rules.
func (g *Gateway) allowed(ctx context.Context, role string) (*pb.ResponseHeader, error) {
	_, header, err := execute[kv.AccessReply](ctx, g, kv.Access{Do: kv.AccessCheck, Role: role})
	return header, err
}

// receive passes on what a client sends on a stream. The channel is closed when the client
// has no more to say; an error ends the context. The handler calls done after each request,
// whose memory stays reserved until then.
func receive[T any](ctx context.Context, cancel context.CancelCauseFunc, recv func() (*T, error)) (_ <-chan *T, done func()) {
	requests, handled := make(chan *T), make(chan struct{}, 1)
	go func() {
		defer close(requests)
		for {
			r, err := recv()
			if errors.Is(err, io.EOF) {
				return
			} else if err != nil {
				cancel(err)
				return
			}
			select {
			case requests <- r:
			case <-ctx.Done():
				return
			}
			select {
			case <-handled:
			case <-ctx.Done():
				return
			}
		}
	}()
	return requests, func() { handled <- struct{}{} }
}

// at is the header of an answer.
func (g *Gateway) at(revision int64) *pb.ResponseHeader {
	g.quorum.shown.raise(revision)
	return &pb.ResponseHeader{ClusterId: g.header.ClusterId, MemberId: g.header.MemberId, RaftTerm: g.header.RaftTerm, Revision: revision}
}

// caller is the client on behalf of the user of a call, and what the user is told of its
// errors.
func (g *Gateway) caller(ctx context.Context) (c *client.Client, told func(error) error) {
	who, told := g.identify(ctx)
	return who.as(g.o.Client), told
}

// identify is caller with the user in place of the client.
func (g *Gateway) identify(ctx context.Context) (who login, told func(error) error) {
	who, lost := g.users.of(ctx)
	return who, func(err error) error {
		g.noteFailure(err)
		if lost != nil && errors.Is(err, kv.CodeNoUser) {
			return lost // there is a token, and it is none any more
		}
		if who.salt == kv.DelegatedSalt() && (errors.Is(err, kv.CodeNoUser) || errors.Is(err, kv.CodeNotLoggedIn)) {
			return errNotDelegate
		}
		return asStatus(ctx, err)
	}
}

// execute has one operation done for the user of a call; its reply is of a known type.
// The header is there with an error too.
func execute[R kv.Reply](ctx context.Context, g *Gateway, op kv.Op) (reply R, header *pb.ResponseHeader, err error) {
	who, told := g.identify(ctx)
	return executeAs[R](ctx, g, who, told, op)
}

// executeAs is execute with the results of identify.
func executeAs[R kv.Reply](ctx context.Context, g *Gateway, who login, told func(error) error, op kv.Op) (reply R, header *pb.ResponseHeader, err error) {
	if revision, enabled := g.quorum.lastKnown(); enabled && who.user == "" && needsOrdering(op) {
		if err := g.requireUser(ctx, who); err != nil {
			return reply, g.at(revision), told(err)
		}
	}
	var held *memory.Hold // few answers have further pages
	result, err := who.as(g.o.Client).ExecuteAll(ctx, op, func(bytes int) error {
		if held == nil {
			held = new(memory.NewHold(ctx))
		}
		return held.Add(2 * bytes) // the pairs, and the response
	})
	if err != nil {
		return reply, g.at(result.Revision), told(err)
	}
	g.quorum.answered(result.Revision)
	if !kv.ReadOnly(op) {
		g.writes.record(nil)
	}
	return result.Reply.(R), g.at(result.Revision), nil
}
