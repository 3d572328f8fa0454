package gateway

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// etcdCaller calls a gateway through etcd's gRPC stubs.
type etcdCaller struct {
	*testing.T
	ctx  context.Context
	conn *grpc.ClientConn
	kv   pb.KVClient
}

// TestEtcdAPI uses etcd's main services once on four nodes. The comparison with a real etcd,
// and the tests with its clients, are in the nested module gateway/clients.
func TestEtcdAPI(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience())
	defer cancel()
	e := &etcdCaller{T: t, ctx: ctx}
	cluster := testcluster.Start(t, testcluster.Genesis(4), node.Options{})
	g, err := New(Options{Client: testcluster.Connect(t, cluster.Options)})
	e.expect(err, nil)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer g.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	e.expect(err, nil)
	serving.Go(func() { _ = g.Serve(l) })
	e.conn, err = grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	e.expect(err, nil)
	defer func() { e.expect(e.conn.Close(), nil) }()
	e.kv = pb.NewKVClient(e.conn)

	e.checkTxnAndHistory()
	expectHTTP(t, "POST http://"+l.Addr().String()+"/v3/kv/range", `{"key":"aw=="}`, 200, `"bmV3"`) // k is "new"
	e.checkLeaseAndWatch()
	e.checkLogin()
}

func (e *etcdCaller) expect(err, want error) {
	e.Helper()
	if !errors.Is(err, want) {
		e.Fatalf("got error %v, want %v", err, want)
	}
}

func (e *etcdCaller) checkTxnAndHistory() {
	key := []byte("k")
	put, err := e.kv.Put(e.ctx, &pb.PutRequest{Key: key, Value: []byte("old")})
	e.expect(err, nil)
	first := put.Header.Revision
	swap := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: first}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: []byte("new")}}}},
	}
	for _, want := range []bool{true, false} {
		if r, err := e.kv.Txn(e.ctx, swap); err != nil || r.Succeeded != want || r.Header.Revision != first+1 {
			e.Fatalf("compare and swap: %v (%v), want succeeded=%v at revision %d", r, err, want, first+1)
		}
	}
	for revision, want := range map[int64]string{first: "old", 0: "new"} {
		if r, err := e.kv.Range(e.ctx, &pb.RangeRequest{Key: key, Revision: revision}); err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != want {
			e.Fatalf("at revision %d: %v (%v), want %q", revision, r, err, want)
		}
	}
	_, err = e.kv.Compact(e.ctx, &pb.CompactionRequest{Revision: first + 1})
	e.expect(err, nil)
	_, err = e.kv.Range(e.ctx, &pb.RangeRequest{Key: key, Revision: first})
	e.expect(err, rpctypes.ErrGRPCCompacted)
}

func (e *etcdCaller) checkLeaseAndWatch() {
	key, leases := []byte("leased"), pb.NewLeaseClient(e.conn)
	lease, err := leases.LeaseGrant(e.ctx, &pb.LeaseGrantRequest{TTL: 600})
	e.expect(err, nil)
	put, err := e.kv.Put(e.ctx, &pb.PutRequest{Key: key, Lease: lease.ID})
	e.expect(err, nil)
	watch, err := pb.NewWatchClient(e.conn).Watch(e.ctx)
	e.expect(err, nil)
	create := &pb.WatchCreateRequest{Key: key, StartRevision: put.Header.Revision}
	e.expect(watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}), nil)
	_, err = leases.LeaseRevoke(e.ctx, &pb.LeaseRevokeRequest{ID: lease.ID})
	e.expect(err, nil)
	var events []*mvccpb.Event
	for len(events) < 2 {
		r, err := watch.Recv()
		e.expect(err, nil)
		events = append(events, r.Events...)
	}
	if len(events) != 2 || events[0].Kv.Lease != lease.ID || events[1].Type != mvccpb.Event_DELETE {
		e.Fatalf("the watch saw %v, want the leased put and its deletion", events)
	}
}

func (e *etcdCaller) checkLogin() {
	auth, remove := pb.NewAuthClient(e.conn), &pb.DeleteRangeRequest{Key: []byte("k")}
	_, err := auth.UserAdd(e.ctx, &pb.AuthUserAddRequest{Name: "root", Password: "password"})
	e.expect(err, nil)
	_, err = auth.UserGrantRole(e.ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	e.expect(err, nil)
	_, err = auth.AuthEnable(e.ctx, &pb.AuthEnableRequest{})
	e.expect(err, nil)
	_, err = e.kv.DeleteRange(e.ctx, remove)
	e.expect(err, rpctypes.ErrGRPCUserEmpty)
	login, err := auth.Authenticate(e.ctx, &pb.AuthenticateRequest{Name: "root", Password: "password"})
	e.expect(err, nil)
	asRoot := metadata.AppendToOutgoingContext(e.ctx, rpctypes.TokenFieldNameGRPC, login.Token)
	if r, err := e.kv.DeleteRange(asRoot, remove); err != nil || r.Deleted != 1 {
		e.Fatalf("deleting as root: %v (%v)", r, err)
	}
}
