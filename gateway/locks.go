package gateway

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// leaseOfLock is how many seconds who names no lease may hold something, as in etcd.
const leaseOfLock = 60

// reserveName reserves the copies of a name in the keys, intervals and operations of its queue.
func reserveName(ctx context.Context, name []byte) error { return reserve(ctx, 16*len(name)) }

// lockServer and electionServer are for clients that leave both to the server, as those of
// Rust, Java and Erlang do. The keys are those that others make by themselves: all exclude
// one another.
type lockServer struct {
	lock.UnimplementedLockServer
	g *Gateway
}

type electionServer struct {
	election.UnimplementedElectionServer
	g *Gateway
}

// hold waits until a lease holds a name. The header is of a moment at which it does: who
// reads at its revision sees what those did who held it before.
func (g *Gateway) hold(ctx context.Context, name []byte, lease int64, value []byte) (*election.LeaderKey, *pb.ResponseHeader, error) {
	if err := reserveName(ctx, name); err != nil {
		return nil, nil, err
	}
	if lease == 0 {
		granted, err := (&leaseServer{g: g}).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseOfLock})
		if err != nil {
			return nil, nil, lockStatus(err)
		}
		lease = granted.ID
	}
	who, told := g.identify(ctx)
	if err := g.requireUser(ctx, who); err != nil {
		return nil, nil, lockStatus(told(err))
	}
	held, err := g.lock(ctx, who, string(name), lease, value)
	if errors.Is(err, client.ErrLockLost) {
		return nil, nil, errSessionExpired
	} else if err != nil {
		return nil, nil, lockStatus(told(err))
	}
	return &election.LeaderKey{Name: name, Key: held.Key, Rev: held.Created, Lease: lease}, g.at(held.Now), nil
}

// lock stops waiting for its turn when the user loses the right to it or the gateway shuts down.
func (g *Gateway) lock(ctx context.Context, who login, name string, lease int64, value []byte) (client.Held, error) {
	feed, release := g.users.feed(ctx, who)
	defer release()
	c := who.as(g.o.Client)
	locking, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	held, err := c.Lock(locking, name, lease, value, func(ctx context.Context, from int64, yield func([]client.Revision) error) error {
		defer context.AfterFunc(g.running, func() { cancel(rpctypes.ErrGRPCStopped) })()
		// After a refusal, Lock reads the queue again and fails there.
		keys := kv.Prefix([]byte(name + "/"))
		return g.whileReadable(ctx, c, keys, func(ctx context.Context) error { return feed.follower(keys)(ctx, from, yield) })
	})
	if err != nil && errors.Is(context.Cause(locking), rpctypes.ErrGRPCStopped) {
		err = rpctypes.ErrGRPCStopped
	}
	return held, err
}

func (s *lockServer) Lock(ctx context.Context, r *lock.LockRequest) (*lock.LockResponse, error) {
	held, header, err := s.g.hold(ctx, r.Name, r.Lease, nil)
	if err != nil {
		return nil, err
	}
	return &lock.LockResponse{Header: header, Key: held.Key}, nil
}

func (s *lockServer) Unlock(ctx context.Context, r *lock.UnlockRequest) (*lock.UnlockResponse, error) {
	_, header, err := execute[kv.DeleteReply](ctx, s.g, kv.DeleteRange{Interval: interval(r.Key, nil)})
	return answer(&lock.UnlockResponse{Header: header}, lockStatus(err))
}

var (
	errNoLeader  = status.Error(codes.Unknown, "election: no leader")
	errNotLeader = status.Error(codes.Unknown, "election: not leader")
	errNoKey     = status.Error(codes.Unknown, `"leader" field must be provided`)

	errSessionExpired = status.Error(codes.Unknown, "mutex: session is expired")
)

// lockStatus gives a refusal the code Unknown, as etcd's Lock and Election services do.
func lockStatus(err error) error {
	switch s := status.Convert(err); s.Code() {
	case codes.OK, codes.Canceled, codes.DeadlineExceeded, codes.Unavailable:
		return err
	default:
		return status.Error(codes.Unknown, s.Message())
	}
}

// lead does something with the key of who leads, if that is still the one.
func (g *Gateway) lead(ctx context.Context, l *election.LeaderKey, op kv.Op) (bool, *pb.ResponseHeader, error) {
	if l == nil {
		return false, nil, errNoKey
	}
	same := kv.Compare{Interval: interval(l.Key, nil), Target: kv.TargetCreate, Relation: kv.Equal, Number: l.Rev}
	reply, header, err := execute[kv.TxnReply](ctx, g, kv.Txn{Compares: []kv.Compare{same}, Then: []kv.Op{op}})
	return reply.Succeeded, header, lockStatus(err)
}

func (s *electionServer) Campaign(ctx context.Context, r *election.CampaignRequest) (*election.CampaignResponse, error) {
	l, header, err := s.g.hold(ctx, r.Name, r.Lease, r.Value)
	if err != nil {
		return nil, err
	}
	now, _, err := execute[kv.RangeReply](ctx, s.g, kv.Range{Interval: interval(l.Key, nil)})
	if err == nil && len(now.KVs) == 1 && !bytes.Equal(now.KVs[0].Value, r.Value) { // the lease has led before
		_, _, err = s.g.lead(ctx, l, kv.Put{Key: l.Key, Value: r.Value, Lease: l.Lease})
	}
	return answer(&election.CampaignResponse{Header: header, Leader: l}, lockStatus(err))
}

func (s *electionServer) Proclaim(ctx context.Context, r *election.ProclaimRequest) (*election.ProclaimResponse, error) {
	lease := r.Leader.GetLease() // if it does not say, that of the key: without one it would lead for ever
	done, header, err := s.g.lead(ctx, r.Leader, kv.Put{Key: r.Leader.GetKey(), Value: r.Value, Lease: lease, IgnoreLease: lease == 0})
	if err == nil && !done {
		err = errNotLeader
	}
	return answer(&election.ProclaimResponse{Header: header}, err)
}

func (s *electionServer) Resign(ctx context.Context, r *election.ResignRequest) (*election.ResignResponse, error) {
	_, header, err := s.g.lead(ctx, r.Leader, kv.DeleteRange{Interval: interval(r.Leader.GetKey(), nil)})
	return answer(&election.ResignResponse{Header: header}, err)
}

func (s *electionServer) Leader(ctx context.Context, r *election.LeaderRequest) (*election.LeaderResponse, error) {
	if err := reserveName(ctx, r.Name); err != nil {
		return nil, err
	}
	c, told := s.g.caller(ctx)
	pair, now, ok, err := c.Holder(ctx, string(r.Name))
	if err == nil && !ok {
		err = errNoLeader
	}
	return answer(&election.LeaderResponse{Header: s.g.at(now), Kv: pairOf(&pair)}, lockStatus(told(err)))
}

// Observe tells who leads, and each thing that it proclaims, in order.
func (s *electionServer) Observe(r *election.LeaderRequest, stream grpc.ServerStreamingServer[election.LeaderResponse]) error {
	if err := reserveName(stream.Context(), r.Name); err != nil {
		return err
	}
	who, told := s.g.identify(stream.Context())
	keys := kv.Prefix([]byte(string(r.Name) + "/"))
	return told(s.g.whileReadable(stream.Context(), who.as(s.g.o.Client), keys, func(ctx context.Context) error {
		return s.g.users.untilLoginsEnd(ctx, who, func(ctx context.Context) error { return s.observe(ctx, who, string(r.Name), stream) })
	}))
}

func (s *electionServer) observe(ctx context.Context, who login, name string, stream grpc.ServerStreamingServer[election.LeaderResponse]) error {
	c, keys := who.as(s.g.o.Client), kv.Prefix([]byte(name+"/"))
	feed, release := s.g.users.feed(ctx, who)
	defer release()
	send := func(pair *kv.KV, revision int64) error {
		return stream.Send(&election.LeaderResponse{Header: s.g.at(revision), Kv: pairOf(pair)})
	}
	for {
		leader, now, ok, err := c.Holder(ctx, name)
		if err == nil && ok {
			err = send(&leader, now)
		}
		if err != nil {
			return err
		}
		key := bytes.Clone(leader.Key) // the pair would keep its value in memory
		var failed error
		err = feed.follower(keys).Until(ctx, now+1, func(e *kv.Event) bool { // it is over with who leads
			if !ok && !e.Deleted && keys.Contains(e.KV.Key) {
				key, ok = bytes.Clone(e.KV.Key), true
			}
			if !ok || !bytes.Equal(e.KV.Key, key) {
				return false
			}
			if !e.Deleted {
				failed = send(&e.KV, e.KV.Mod)
			}
			return e.Deleted || failed != nil
		})
		if err = cmp.Or(err, failed); err != nil {
			return err
		}
	}
}
