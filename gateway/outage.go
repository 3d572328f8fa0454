package gateway

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// A call that can be answered without a quorum need not wait for the monitor:
// after probeDelay the gateway counts the replicas that answer within probeTimeout.
const (
	probeDelay   = 300 * time.Millisecond
	probeTimeout = 1500 * time.Millisecond
)

// askIfReachable runs ask, and cancels it with etcd's "no leader" if a probe finds no quorum.
func (g *Gateway) askIfReachable(ctx context.Context, ask func(context.Context) error) error {
	asking, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(probeDelay, func() {
		if !g.quorumReachable(asking) {
			cancel(rpctypes.ErrGRPCNoLeader)
		}
	}).Stop()
	return g.quorum.require(asking, ask)
}

// askOrLastKnown runs ask, which reads from the cluster. If there is no quorum, it
// returns a header with the last known revision instead, and the caller answers
// from the gateway's own knowledge.
func (g *Gateway) askOrLastKnown(ctx context.Context, ask func(context.Context) error) (*pb.ResponseHeader, error) {
	if err := g.askIfReachable(ctx, ask); status.Code(err) != codes.Unavailable {
		return nil, err
	}
	revision, authEnabled := g.quorum.lastKnown()
	if who, err := g.users.local(ctx); authEnabled && err != nil {
		return nil, rpctypes.ErrGRPCNoLeader // only the cluster knows the tokens of other gateways
	} else if authEnabled && who.user == "" {
		g.process.refusals.add(ctx)
		return nil, rpctypes.ErrGRPCUserEmpty
	}
	return g.at(revision), nil
}

func (g *Gateway) quorumReachable(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	reports := 0
	for _, p := range g.o.Client.Probe(ctx) {
		if p.Report != nil {
			reports++
		}
	}
	return reports >= g.o.Client.Config().Size().Quorum()
}

// statusCache is the maintenance service with a Status that needs no quorum.
type statusCache struct {
	*maintenanceServer
	last atomic.Pointer[pb.StatusResponse]
}

// Status reports the last known figures and no leader during an outage.
func (s *statusCache) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	var out *pb.StatusResponse
	stale, err := s.g.askOrLastKnown(ctx, func(ctx context.Context) (err error) {
		if out, err = s.maintenanceServer.Status(ctx, r); err == nil {
			s.last.Store(out)
		}
		return err
	})
	if stale == nil {
		return out, err
	}
	if out = proto.CloneOf(s.last.Load()); out == nil {
		out = &pb.StatusResponse{Version: version.Version, StorageVersion: format, DbSize: 1} // etcdctl divides by the size
	}
	out.Header, out.Leader, out.Errors = stale, 0, []string{rpctypes.ErrNoLeader.Error()}
	out.RaftTerm, out.RaftIndex, out.RaftAppliedIndex = stale.RaftTerm, uint64(stale.Revision), uint64(stale.Revision)
	return out, nil
}

// health implements /health. A serializable check passes without a quorum, so that
// a supervisor does not restart gateways during an outage. Any other check also needs
// writes to work, as a linearizable read in etcd needs a leader that reaches a quorum.
func (g *Gateway) health(ctx context.Context, serializable, withAlarms bool) error {
	if g.running.Err() != nil {
		return rpctypes.ErrStopped
	}
	if !serializable && g.checkAuth(ctx) != nil {
		return errors.New(authDisabledText)
	}
	check := func(ctx context.Context) error {
		_, err := g.vitals.access.get(ctx, sharedInterval)
		if err == nil && withAlarms {
			err = g.alarmed(ctx)
		}
		if err == nil && !serializable {
			g.watching.Do(g.watchOutages) // Monitor may be served before the gateway is
			err = g.untilShutdown(ctx, g.writes.check)
		}
		return err
	}
	if !serializable {
		err := g.quorum.require(ctx, check)
		if errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return errors.New("RAFT NO LEADER")
		}
		return err
	}
	err := g.askIfReachable(ctx, func(ctx context.Context) error { return asStatus(ctx, check(ctx)) })
	if status.Code(err) == codes.Unavailable || errors.Is(err, rpctypes.ErrGRPCUserEmpty) { // health checks need no user
		return nil
	}
	return err
}
