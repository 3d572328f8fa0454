package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestACopyOfTheGatewaysKeyGetsNoUsersRights(t *testing.T) {
	w := startWatched(t, Options{})
	enableRoot(w.ctx, t, w.conn)
	read := func(token string) error {
		_, err := pb.NewKVClient(w.conn).Range(metadata.AppendToOutgoingContext(w.ctx, "token", token), &pb.RangeRequest{Key: []byte("first")})
		return err
	}
	var logins [2]login
	for i := range logins {
		given, err := pb.NewAuthClient(w.conn).Authenticate(w.ctx, &pb.AuthenticateRequest{Name: kv.Root, Password: "secret"})
		must(t, err)
		must(t, read(given.Token))
		s, _ := w.g.users.open(given.Token)
		logins[i] = s.login
	}
	if logins[0] != logins[1] {
		t.Error("two tokens of one user have different logins")
	}
	if _, _, err := w.direct.As(kv.Root).Get(w.ctx, []byte("first")); !errors.Is(err, kv.CodeNotLoggedIn) {
		t.Errorf("a read with the key alone: %v", err)
	}
	for _, guess := range [][16]byte{{}, {1}} {
		if err := read(w.g.users.token(login{kv.Root, guess}, tokenTerm{})); !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
			t.Errorf("a token that the key alone has sealed: %v", err)
		}
	}

	secret, root := logins[0].salt, logins[0].as(w.direct)
	_, _, err := root.Put(w.ctx, kv.Put{Key: []byte("first")})
	must(t, err)
	withReceipt, get := client.VerifyOptions{Receipt: true}, kv.Range{Interval: kv.Key([]byte("first"))}
	_, _, ofRange, err := root.GetVerified(w.ctx, get.Key, withReceipt)
	must(t, err)
	_, ofBytes, err := w.direct.ReadVerified(w.ctx, kv.Machine{}, kv.As{User: kv.Root, Salt: secret, Op: get}.Encode(), withReceipt)
	must(t, err)
	for _, receipt := range [][]byte{ofRange.Receipt, ofBytes.Receipt} {
		var file struct{ Proof []byte }
		must(t, json.Unmarshal(receipt, &file))
		proven, err := client.VerifyReceipt(w.direct.Genesis(), receipt, nil)
		if must(t, err); bytes.Contains(file.Proof, secret[:]) || bytes.Contains(proven.Call.Op, secret[:]) {
			t.Error("a receipt has the login's secret")
		}
	}
}

// follow opens a watch of the key "first" as root, and returns what waits for its next revision.
// The watch has subscribed, or at least caught up, when follow returns.
func (w *watched) follow(c *client.Client) (next func() error) {
	pull, stop := iter.Pull2(c.As(kv.Root).Watch(w.ctx, kv.Key([]byte("first")), client.WatchOptions{From: 1}))
	w.Cleanup(stop)
	next = func() error {
		for {
			if r, err, _ := pull(); err != nil || len(r.Events) > 0 {
				return err
			}
		}
	}
	must(w, next())
	return next
}

func TestTheUpgradeEndsTokensAndTheWatchesOfACopiedKey(t *testing.T) {
	w := startWatchedFrom(t, testcluster.PreviousGenesis(4), Options{})
	enableRoot(w.ctx, t, w.conn)
	old, err := logInAsRoot(w.ctx, w.conn)
	must(t, err)
	stream := w.stream(old)
	must(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("first")}}}))
	stream.next()
	put := func(ctx context.Context) error {
		_, err := pb.NewKVClient(w.conn).Put(ctx, &pb.PutRequest{Key: []byte("first")})
		return err
	}
	_, err = w.direct.Login(w.ctx, kv.Root, "secret")
	must(t, err)
	program, copied := w.follow(w.direct), w.follow(testcluster.Connect(t, w.cluster.Options))
	must(t, put(old))
	stream.next()
	must(t, errors.Join(program(), copied()))

	w.cluster.Upgrade()
	if err := put(old); !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
		t.Errorf("a token from before the upgrade: %v", err)
	}
	again, err := logInAsRoot(w.ctx, w.conn)
	must(t, err)
	must(t, put(again))
	if r, err := stream.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream of the old token gets %v, %v", r, err)
	}
	if err := copied(); !errors.Is(err, kv.CodeNotLoggedIn) {
		t.Errorf("the watch of a copied key: %v", err)
	}
	must(t, program())
}

func TestALogoutEndsOnlyItsOwnWatches(t *testing.T) {
	w := startWatched(t, Options{})
	enableRoot(w.ctx, t, w.conn)
	other := testcluster.Connect(t, w.cluster.Options)
	for _, c := range []*client.Client{w.direct, other} {
		_, err := c.Login(w.ctx, kv.Root, "secret")
		must(t, err)
	}
	put := func() {
		_, _, err := other.As(kv.Root).Put(w.ctx, kv.Put{Key: []byte("first")})
		must(t, err)
	}
	ended, kept := w.follow(w.direct), w.follow(other)
	put()
	must(t, errors.Join(ended(), kept()))
	_, err := w.direct.Execute(w.ctx, kv.Access{Do: kv.Logout, User: kv.Root})
	must(t, err)
	put()
	if err := ended(); !errors.Is(err, kv.CodeNotLoggedIn) {
		t.Errorf("the watch of the ended login: %v", err)
	}
	must(t, kept())
}
