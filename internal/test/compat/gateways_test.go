package compat

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// TestGatewaysOfBothBuilds has the newest release's gateways beside this build's on one cluster. Whatever one build
// begins through either API, the other continues. The gateways keep running while the node goes from the release to
// this build. Then the release's are replaced, and the others keep running while the newest protocol is enabled.
func TestGatewaysOfBothBuilds(t *testing.T) {
	t.Parallel()
	released := NewestRelease.Binary(t)
	c := operate(t, testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), 1, "--clients", "2"))
	c.StartAll(released)
	c.run("status", "--wait")
	etcd, dynamo := c.etcdGateways(released), c.dynamoGateways(released)
	share := func(stage string) {
		for first := range 2 {
			name := fmt.Sprint(stage, first)
			shareKey(t, etcd[first], etcd[1-first], []byte(name))
			shareTable(t, c.Dir, dynamo[first], dynamo[1-first], name)
		}
	}
	share("released")
	c.Stop(0)
	c.Start(0, c.tagma)
	c.run("status", "--wait")
	share("replaced")
	etcd[0], dynamo[0] = c.etcdGateway(c.tagma, "client-1", "etcd"), c.dynamoGateway(c.tagma, "client-1")
	c.enableNewestProtocol()
	share("upgraded")
	c.requireNoEvidence()
}

// enableNewestProtocol is for a cluster with one operator, or whose operators have started the upgrade.
func (c *operated) enableNewestProtocol() {
	c.t.Helper()
	c.run("status", "--wait")
	c.run("upgrade", "--yes")
	awaitVersion(c.tagma, c, client.NewestProtocol())
}

// awaitVersion waits until status succeeds, with every group at a version. The groups may have any size.
func awaitVersion(tagma string, c *operated, version int) {
	c.t.Helper()
	awaitStatus(c.t, tagma, c.Dir, fmt.Sprint("healthy groups at protocol ", version), func(groups []groupStatus[verdict], code int) bool {
		return code == 0 && !slices.ContainsFunc(groups, func(g groupStatus[verdict]) bool { return g.Protocol != version })
	})
}

// etcdGateways starts a gateway of a release and one of this build, each with a client directory of its own, and connects to them.
func (c *operated) etcdGateways(released string) [2]*grpc.ClientConn {
	return [2]*grpc.ClientConn{c.etcdGateway(released, "client-1", "etcd"), c.etcdGateway(c.tagma, "client", "etcd")}
}

func (c *operated) etcdGateway(tagma, clientDir, keyspace string) *grpc.ClientConn {
	address, _ := testcluster.NewCLI(c.t, tagma).Gateway("--dir", filepath.Join(c.Dir, clientDir), "--keyspace", keyspace, "--timeout", "1m")
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(c.t, err)
	c.t.Cleanup(func() { check(c.t, conn.Close()) })
	return conn
}

// dynamoGateways is etcdGateways for DynamoDB's API.
func (c *operated) dynamoGateways(released string) [2]dynamoGateway {
	return [2]dynamoGateway{c.dynamoGateway(released, "client-1"), c.dynamoGateway(c.tagma, "client")}
}

// putIfUnchanged is a transaction that puts a key if it was last changed at a revision, or is missing if that is 0.
func putIfUnchanged(put *pb.PutRequest, revision int64) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: put.Key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
	}
}

// shareKey has gateway b use the revision and the lease that it gets from a, while a watches.
func shareKey(t *testing.T, a, b *grpc.ClientConn, key []byte) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	lease := must(pb.NewLeaseClient(a).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})).ID
	revision := must(pb.NewKVClient(a).Put(ctx, &pb.PutRequest{Key: key, Value: []byte("first")})).Header.Revision
	watch := must(pb.NewWatchClient(a).Watch(ctx))
	check(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, StartRevision: revision}}}))

	change := putIfUnchanged(&pb.PutRequest{Key: key, Value: []byte("second"), Lease: lease}, revision)
	if !must(pb.NewKVClient(b).Txn(ctx, change)).Succeeded || must(pb.NewKVClient(a).Txn(ctx, change)).Succeeded {
		t.Fatalf("the comparison of %s must hold at the first gateway that tries it, and only there", key)
	}
	renewals := must(pb.NewLeaseClient(b).LeaseKeepAlive(ctx))
	check(t, renewals.Send(&pb.LeaseKeepAliveRequest{ID: lease}))
	if renewed := must(renewals.Recv()); renewed.TTL != 3600 {
		t.Errorf("the lease of %s is renewed as %v", key, renewed)
	}
	must(pb.NewLeaseClient(b).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease}))

	var seen []string
	for deleted := false; !deleted; {
		for _, e := range must(watch.Recv()).Events {
			seen = append(seen, fmt.Sprintf("%v %s", e.Type, e.Kv.Value))
			deleted = e.Type == mvccpb.DELETE
		}
	}
	equal(t, seen, "PUT first", "PUT second", "DELETE ")
}

// shareTable has gateway b write to a table that a alters and deletes. Then b creates it again.
func shareTable(t *testing.T, dir string, a, b dynamoGateway, name string) {
	items := itemTable(name)
	a.expect("CreateTable", items.definition(), "")
	b.expect("PutItem", items.put("one"), "")
	a.expect("PutItem", items.put("one"), "ConditionalCheckFailedException")

	a.expect("UpdateTable", items.addGlobalIndex(), "")
	items.awaitGlobalIndex(a)
	b.expect("PutItem", items.put("two"), "") // b still has the schema without that index
	a.expect("UpdateItem", items.ship("two"), "")
	b.expect("UpdateItem", items.ship("two"), "ConditionalCheckFailedException")

	a.expect("TransactWriteItems", items.pay("token", "one", "two"), "")
	b.expect("TransactWriteItems", items.pay("token", "one", "two"), "")
	b.expect("TransactWriteItems", items.pay("token", "two", "one"), "IdempotentParameterMismatchException")
	for _, gateway := range []dynamoGateway{a, b} {
		gateway.requireItems(dir, name, []string{"id=one paid=1 shop=one stage=new", "id=two paid=1 shop=two stage=shipped"})
	}

	a.expect("DeleteTable", items.request(""), "")
	testcluster.Await(t, func() error {
		_, err := b.try("DescribeTable", items.request(""), "ResourceNotFoundException")
		return err
	})
	b.expect("CreateTable", items.definition(), "")
	a.expect("PutItem", items.put("three"), "")
	equal(t, b.scan(name, ""), "id=three shop=three stage=new")
}
