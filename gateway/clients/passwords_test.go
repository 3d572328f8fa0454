package clients

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// renew gives a user of prepare another password, and has somebody log in with it whose
// client key is the gateway's.
func renew(t *testing.T, dir string, root context.Context, rules pb.AuthClient, user string) {
	t.Helper()
	_, err := rules.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: user, Password: "new"})
	check(t, err)
	commands(t, dir).Stdin("new\n").Output("user", "login", user)
}

// TestEarlierPassword: a token of a password that the user had is worth nothing, whoever
// logs in with the present one.
func TestEarlierPassword(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	conn := dial(t, startTagmaIn(t, dir))
	tokens, rules, store := prepare(t, conn), pb.NewAuthClient(conn), pb.NewKVClient(conn)
	as := func(token string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), "token", token)
	}
	put := func(token string) error {
		_, err := store.Put(as(token), &pb.PutRequest{Key: k2})
		return err
	}
	check(t, put(tokens["writer"]))
	renew(t, dir, as(tokens["root"]), rules, "writer")
	if err := put(tokens["writer"]); err == nil || !strings.Contains(err.Error(), "invalid auth token") {
		t.Errorf("the old token, after a login with the new password: %v", err)
	}
	in, err := rules.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "writer", Password: "new"})
	check(t, err)
	check(t, put(in.Token))
}

// TestWatchOfAnEarlierPassword: a watch ends with its password, and is told so instead of
// what happens later.
func TestWatchOfAnEarlierPassword(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	conn := dial(t, startTagmaIn(t, dir))
	tokens := prepare(t, conn)
	as := func(user string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), "token", tokens[user])
	}
	ctx, cancel := context.WithTimeout(as("reader"), 2*time.Minute)
	defer cancel()
	w, err := pb.NewWatchClient(conn).Watch(ctx)
	check(t, err)
	check(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: k}}}))
	if r, err := w.Recv(); err != nil || r.Canceled {
		t.Fatal(r, err)
	}
	renew(t, dir, as("root"), pb.NewAuthClient(conn), "reader")
	_, err = pb.NewKVClient(conn).Put(as("root"), &pb.PutRequest{Key: k})
	check(t, err)
	if r, err := w.Recv(); err == nil || !strings.Contains(err.Error(), "invalid auth token") {
		t.Errorf("it is told %v, %v", r, err)
	}
}

// TestGuesses: somebody tries passwords of one user as fast as the gateway lets him. Others log in.
func TestGuesses(t *testing.T) {
	conn := dial(t, startTagma(t))
	prepare(t, conn)
	rules := pb.NewAuthClient(conn)
	ctx, cancel := context.WithCancel(t.Context())
	var guessing sync.WaitGroup
	defer guessing.Wait()
	defer cancel()
	begun := make(chan struct{}, 2000)
	for range cap(begun) {
		guessing.Go(func() {
			for ctx.Err() == nil {
				rules.Authenticate(ctx, &pb.AuthenticateRequest{Name: "reader", Password: "guess"})
				select {
				case begun <- struct{}{}:
				default:
				}
			}
		})
	}
	for range cap(begun) / 20 {
		<-begun
	}
	for range 3 {
		_, err := rules.Authenticate(ctx, &pb.AuthenticateRequest{Name: "writer", Password: "writer"})
		check(t, err)
	}
}

// TestWatchOfNobody: a watch of before there were access rules is told that it ends with them.
func TestWatchOfNobody(t *testing.T) {
	conn := dial(t, startTagma(t))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	w, err := pb.NewWatchClient(conn).Watch(ctx)
	check(t, err)
	check(t, w.Send(create(&pb.WatchCreateRequest{Key: []byte("other")})))
	if r, err := w.Recv(); err != nil || r.Canceled {
		t.Fatal(r, err)
	}
	root := metadata.AppendToOutgoingContext(ctx, "token", prepare(t, conn)["root"])
	_, err = pb.NewKVClient(conn).Put(root, &pb.PutRequest{Key: []byte("other")})
	check(t, err)
	if r, err := w.Recv(); err == nil || !strings.Contains(err.Error(), "user name is empty") {
		t.Errorf("it is told %v, %v", r, err)
	}
}

// TestTokensOfTwoGateways: a client that knows two gateways with one client folder logs in at
// one and calls the other, as etcd's do. One of them acts for root where it forgets history.
func TestTokensOfTwoGateways(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	address := startTagmaIn(t, dir)
	other, _ := startGateway(t, dir, "--auto-compaction-retention", "24h", "--user", "root")
	tokens := prepare(t, dial(t, other)) // nobody has logged in as root before
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address, other}, Username: "writer", Password: "writer", DialTimeout: time.Minute})
	check(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for range 10 {
		_, err := c.Put(ctx, string(k2), "")
		check(t, err)
	}
	store, forged := pb.NewKVClient(dial(t, address)), []byte(tokens["writer"])
	forged[len(forged)/2] ^= 1
	for token, want := range map[string]string{tokens["writer"]: "", string(forged): "invalid auth token"} {
		_, err = store.Put(metadata.AppendToOutgoingContext(ctx, "token", token), &pb.PutRequest{Key: k2})
		if err == nil && want != "" || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

// Enabling authentication again does not revive a token.
func TestDisablingEndsTokens(t *testing.T) {
	conn := dial(t, startTagma(t))
	tokens, rules := prepare(t, conn), pb.NewAuthClient(conn)
	put := func(token string) error {
		_, err := pb.NewKVClient(conn).Put(metadata.AppendToOutgoingContext(t.Context(), "token", token), &pb.PutRequest{Key: k2})
		return err
	}
	_, err := rules.AuthDisable(metadata.AppendToOutgoingContext(t.Context(), "token", tokens["root"]), &pb.AuthDisableRequest{})
	check(t, err)
	check(t, put(tokens["writer"]))
	_, err = rules.AuthEnable(t.Context(), &pb.AuthEnableRequest{})
	check(t, err)
	login, err := rules.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "writer", Password: "writer"})
	check(t, err)
	check(t, put(login.Token))
	if err := put(tokens["writer"]); !strings.Contains(message(err), "invalid auth token") {
		t.Errorf("the token from before: %v", err)
	}
}
