package gateway

import (
	"net/http"
	"regexp"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestSlowCallsAreLogged(t *testing.T) {
	var log recordedLog
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options).Keyspace("shop")
	_, err := c.CreateTable(t.Context(), "orders", client.TableOptions{})
	must(t, err)
	m := serveMeteredWith(t, Options{Client: c, Log: log.logger()})
	m.g.LogSlowCalls(time.Nanosecond)
	ctx, auth, a := t.Context(), pb.NewAuthClient(m.conn), api{T: t, g: m.g, address: m.address, header: http.Header{}}
	expect := func(fields string) {
		t.Helper()
		testcluster.Await(t, func() error {
			return log.match(`msg="slow call" address=127.0.0.1 ` + fields + ` took=\S+ omitted_since_last=0\n`)
		})
	}

	lease, err := pb.NewLeaseClient(m.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	must(t, err)
	_, err = lock.NewLockClient(m.conn).Lock(ctx, &lock.LockRequest{Name: []byte("l"), Lease: lease.ID})
	must(t, err)
	_, err = election.NewElectionClient(m.conn).Campaign(ctx, &election.CampaignRequest{Name: []byte("e"), Lease: lease.ID})
	must(t, err)
	a.expect("GET /v1/watch?rev=x", "", 400)
	_, err = pb.NewKVClient(m.conn).Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k"), Value: []byte("secret")}}},
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a\x1b"), RangeEnd: []byte("b")}}}}})
	must(t, err)
	expect(`operation=Txn keyspace=shop key=a\\x1b range_end=b`)
	a.expect("GET /v1/range?prefix=p&table=orders", "", 200)
	expect(`operation="GET /v1/range" keyspace=shop table=orders key=p range_end=q`)

	must(t, c.DeleteTable(ctx, "orders")) // an open table prevents authentication
	_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "secret"})
	must(t, err)
	_, err = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	must(t, err)
	_, err = auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
	must(t, err)
	login, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	must(t, err)
	a.with("Authorization", login.Token).expect("PUT /v1/keys/k", "secret", 200)
	expect(`user=root operation="PUT /v1/keys" keyspace=shop key=k`)
	if log.match(`secret|Lock|Campaign|watch|`+regexp.QuoteMeta(login.Token)) == nil {
		t.Error(log.match("a log without secrets, and without calls that wait"))
	}
}
