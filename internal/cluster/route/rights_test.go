package route_test

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// dialGroupZero links a key to nodes 0 to 3 without a client.
func (c *cluster) dialGroupZero(as ed25519.PrivateKey, inbox *transport.Inbox) (links []*transport.Link) {
	identity, err := transport.NewIdentity(as)
	check(c.t, err)
	for id := range 4 {
		link := transport.Dial(transport.DialOptions{Address: c.Genesis.Nodes[id].Address, Want: publicOf(c.nodeKey(id)), Identity: identity, Inbox: inbox})
		c.t.Cleanup(link.Close)
		links = append(links, link)
	}
	return links
}

// wantRefused sends a frame without checking the policy, until all members have denied it.
func (c *cluster) wantRefused(number int, question *wire.Frame) {
	c.t.Helper()
	inbox, cfg := transport.NewInbox(0), c.admin.Group(0).Config()
	links, denied := c.dialGroupZero(key(number), inbox), map[transport.Key]bool{}
	testcluster.Await(c.t, func() error {
		for _, r := range inbox.Drain(nil, 1000) {
			f, err := wire.Decode(r.Frame)
			check(c.t, err)
			p, _ := control.Decode(cfg.Cluster, f)
			if refusal, ok := p.Body.(*control.Refusal); ok && refusal.Reason == control.Denied {
				denied[r.From.Key()] = true
			} else if m, err := message.Decode(cfg, f); err == nil && message.ThreadOf(f) == message.ThreadOf(question) && reveals(m) {
				c.t.Fatalf("a forbidden %v is answered", message.Kind(question.Kind))
			}
		}
		if len(denied) == len(links) {
			return nil
		}
		for _, link := range links {
			link.Send(question.Raw())
		}
		return fmt.Errorf("%d members have denied a %v", len(denied), message.Kind(question.Kind))
	})
}

func reveals(m *message.Message) bool {
	if p, ok := m.Reply(); ok {
		return p.Status.Definite()
	}
	a, ok := m.ReadAnswer()
	return !ok || slices.ContainsFunc(a.Items, func(x message.ReadItem) bool { return x.Kind == message.ReadRows })
}

func serveEtcd(t *testing.T, c *client.Client) *grpc.ClientConn {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	g, err := gateway.New(gateway.Options{Client: c, Advertise: "http://" + listener.Addr().String()})
	check(t, err)
	go func() { _ = g.Serve(listener) }()
	t.Cleanup(g.Close)
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { check(t, conn.Close()) })
	return conn
}

func wantDenied(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, client.ErrDenied) || client.Unknown(err) {
		t.Fatalf("%s: %v", what, err)
	}
}

// grant gives a key its rights, and waits until every node admits it.
func (c *cluster) grant(number int, rights directory.Rights, keyspaces ...string) {
	c.command(&directory.PutClient{Client: directory.Client{Key: public(number), Name: fmt.Sprint("app", number), Rights: rights, Keyspaces: keyspaces}})
	c.awaitLinks(c.dialGroupZero(key(number), transport.NewInbox(0)), true)
}

func (c *cluster) awaitLinks(links []*transport.Link, connected bool) {
	c.t.Helper()
	testcluster.Await(c.t, func() error {
		if id := slices.IndexFunc(links, func(l *transport.Link) bool { return l.Connected() != connected }); id >= 0 {
			return fmt.Errorf("node %d: connected is %v", id, !connected)
		}
		return nil
	})
}

func TestConfinedAndReadOnlyKeys(t *testing.T) {
	t.Parallel()
	const confined, reader = 101, 102
	c, ctx := startCluster(t, oneGroup()), t.Context()
	owner := c.open(client.Options{Keyspace: "secret"})
	check(t, increment(ctx, owner))
	c.grant(confined, directory.Write, "app/*")
	c.grant(reader, 0)

	app := c.open(client.Options{Key: key(confined), Keyspace: "app/a"})
	check(t, increment(ctx, app))
	wantDenied(t, "a write elsewhere", increment(ctx, app.Keyspace("secret")))
	_, _, err := app.Keyspace("secret").Get(ctx, counter.Key)
	wantDenied(t, "a read elsewhere", err)
	wantDenied(t, "a watch elsewhere", <-watch(t, app.Keyspace("secret")).ended)
	for _, via := range [][]int{nil, {2}} {
		readOnly := c.open(client.Options{Key: key(reader), Keyspace: "secret", Coordinators: via})
		wantDenied(t, "a write with a read-only key", increment(ctx, readOnly))
		wantCount(t, readOnly, 1)
		watch(t, readOnly).await(t, 1)
	}

	cfg, secret := owner.Config(), []byte("secret")
	put, get := [][]byte{kv.Put{Key: counter.Key}.Encode()}, [][]byte{kv.Range{Interval: counter}.Encode()}
	q := message.Request{Keyspace: secret, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(time.Now().UnixMilli()))
	c.wantRefused(reader, message.NewRequest(cfg, signer(reader), q, put).Frame())
	c.wantRefused(confined, message.NewRequest(cfg, signer(confined), q, put).Frame())
	c.wantRefused(confined, message.NewRequest(cfg, signer(confined), q, get).Frame())
	c.wantRefused(confined, (&message.Read{Nonce: 7, Keyspace: secret, Ops: get}).Frame(cfg))
	c.wantRefused(confined, (&message.Watch{Nonce: 8, Keyspace: secret}).Frame(cfg))
	wantCount(t, owner, 1)

	open := watch(t, app)
	open.await(t, 1)
	c.grant(confined, directory.Write, "secret")
	wantDenied(t, "an open watch after the key is confined", <-open.ended)
	check(t, increment(ctx, app.Keyspace("secret")))
}

// The clients learn of the new policy only from the refusals of a put that they have sent.
func TestFirstPutAfterAKeyTurnsReadOnlyIsDenied(t *testing.T) {
	t.Parallel()
	const demoted = 101
	c, ctx := startCluster(t, oneGroup()), deadline(t)
	c.grant(demoted, directory.Write)
	o := client.Options{Key: key(demoted)}
	app, served, witness := c.open(o), c.open(o), c.open(o).Keyspace("other")
	relayed := c.open(client.Options{Key: key(demoted), Coordinators: []int{2}})
	etcd := pb.NewKVClient(serveEtcd(t, served))
	for _, x := range []*client.Client{app, served, relayed} {
		check(t, increment(ctx, x))
	}
	c.grant(demoted, 0)
	testcluster.Until(t, "the replicas refuse the key's writes", func() bool {
		return errors.Is(increment(ctx, witness), client.ErrDenied)
	})

	if _, err := etcd.Put(ctx, &pb.PutRequest{Key: counter.Key}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a put through the gateway: %v", err)
	}
	for _, x := range []*client.Client{app, relayed} {
		_, err := x.Execute(ctx, kv.Put{Key: counter.Key})
		wantDenied(t, "the first put", err)
	}
	c.grant(demoted, directory.Write)
	testcluster.Await(t, func() error { return increment(ctx, app) })
	wantCount(t, app, 4)
}

func TestRevokedKey(t *testing.T) {
	t.Parallel()
	const revoked = 101
	c, ctx := startCluster(t, oneGroup()), deadline(t)
	c.grant(revoked, directory.Write)
	app := c.open(client.Options{Key: key(revoked)})
	relayed := c.open(client.Options{Key: key(revoked), Addresses: c.only(1)})
	check(t, increment(ctx, app))
	watchers, etcd := []*watcher{watch(t, app), watch(t, relayed)}, serveEtcd(t, app)
	for _, w := range watchers {
		w.await(t, 1)
	}
	stream, err := pb.NewWatchClient(etcd).Watch(ctx)
	check(t, err)
	check(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: counter.Key}}}))
	_, err = stream.Recv()
	check(t, err)
	links := c.dialGroupZero(key(revoked), transport.NewInbox(0))
	c.awaitLinks(links, true)

	c.command(&directory.RevokeClient{Key: public(revoked), Name: fmt.Sprint("app", revoked)})
	owner := c.open(client.Options{})
	check(t, increment(ctx, owner))
	c.awaitLinks(links, false)
	for _, w := range watchers {
		if wantDenied(t, "an open watch", <-w.ended); w.seen.Load() != 1 {
			t.Error("a watch saw a write after the revocation")
		}
	}
	wantDenied(t, "an open client", increment(ctx, app))
	wantDenied(t, "a new client", increment(ctx, c.open(client.Options{Key: key(revoked)})))
	if _, err = pb.NewKVClient(etcd).Range(ctx, &pb.RangeRequest{Key: counter.Key}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a read through the gateway: %v", err)
	}
	// The gateway ends the stream if its feed is refused first, and cancels the watcher if
	// its periodic check of the rules is.
	last, err := stream.Recv()
	cancelled := last.GetCanceled() && strings.Contains(last.GetCancelReason(), codes.PermissionDenied.String())
	if len(last.GetEvents()) > 0 || !cancelled && status.Code(err) != codes.PermissionDenied {
		t.Errorf("a watch through the gateway: %v, %v", last, err)
	}
	wantCount(t, owner, 2)
}

func TestReadOnlyKeyLogsIn(t *testing.T) {
	t.Parallel()
	const reader = 101
	c, ctx := startCluster(t, oneGroup()), deadline(t)
	owner := c.open(client.Options{})
	secret, err := client.NewSecret(ctx, "password")
	check(t, err)
	for _, op := range []kv.Op{kv.Put{Key: counter.Key}, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: secret},
		kv.Access{Do: kv.RoleAdd, Role: kv.Root}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable}} {
		_, err := owner.Execute(ctx, op)
		check(t, err)
	}
	c.grant(reader, 0)
	app := c.open(client.Options{Key: key(reader)})
	_, err = app.Login(ctx, kv.Root, "password")
	check(t, err)
	wantCount(t, app.As(kv.Root), 1)
	wantDenied(t, "a write as root", increment(ctx, app.As(kv.Root)))
}
