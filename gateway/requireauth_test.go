package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestGatewayThatRequiresAuthenticationRefusesCallsWithoutIt(t *testing.T) {
	w := startWatched(t, Options{}, (*Gateway).RequireAuth)
	change := func(op kv.Access) {
		_, err := w.direct.As(kv.Root).Execute(w.ctx, op)
		must(t, err)
	}
	secret, err := client.NewSecret(w.ctx, kv.Root)
	must(t, err)
	change(kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: secret})
	change(kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root})
	change(kv.Access{Do: kv.AccessEnable})
	put := func(ctx context.Context) error {
		_, err := pb.NewKVClient(w.conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
		return err
	}
	get := func(path, token string) (awaitBody func() string) {
		r, err := http.NewRequestWithContext(w.ctx, http.MethodGet, "http://"+w.address+path, nil)
		must(t, err)
		r.Header.Set("Authorization", token)
		response, err := http.DefaultClient.Do(r)
		must(t, err)
		t.Cleanup(func() { must(t, response.Body.Close()) })
		return func() string {
			text, err := io.ReadAll(response.Body)
			must(t, err)
			return fmt.Sprint(response.StatusCode, " ", string(text))
		}
	}
	var token string
	w.as(kv.Root, func(ctx context.Context, given string) error {
		token = given
		return put(ctx)
	})
	events, anonymous := get("/v1/watch?prefix=none", token), w.stream(w.ctx)
	must(t, anonymous.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	if r, err := anonymous.Recv(); err != nil || !r.Canceled {
		t.Fatalf("an anonymous watcher gets %v, %v", r, err)
	}

	_, err = w.direct.Login(w.ctx, kv.Root, kv.Root)
	must(t, err)
	change(kv.Access{Do: kv.AccessDisable})
	if _, err := anonymous.Recv(); !errors.Is(err, errAuthDisabled) {
		t.Errorf("an open stream gets %v", err)
	}
	if got := events(); !strings.HasPrefix(got, "200 ") || !strings.Contains(got, "error") {
		t.Errorf("an open watch of the HTTP API gets %s", got)
	}
	if err := put(w.ctx); !errors.Is(err, errAuthDisabled) {
		t.Errorf("a put gets %v", err)
	}
	if _, err := w.stream(w.ctx).Recv(); !errors.Is(err, errAuthDisabled) {
		t.Errorf("a new stream gets %v", err)
	}
	if got := get("/v1/keys/k", "")(); !strings.HasPrefix(got, "403 ") || !strings.Contains(got, "tagma auth enable") {
		t.Errorf("a read of the HTTP API gets %s", got)
	}
	for path, want := range map[string]string{"/readyz": "503 ", "/health": "503 ", "/health?serializable=true": "200 ", "/livez": "200 "} {
		if got := get(path, "")(); !strings.HasPrefix(got, want) || strings.Contains(got, "tagma auth enable") != (want == "503 ") {
			t.Errorf("%s answers %s", path, got)
		}
	}

	change(kv.Access{Do: kv.AccessEnable})
	testcluster.Until(t, "the gateway to be ready again", func() bool { return Set{w.g}.Ready(w.ctx) == nil })
	w.as(kv.Root, func(ctx context.Context, _ string) error { return put(ctx) })
}
