package gateway

import (
	"context"
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/kv"
)

// The gateway does not see the two changes, and has another login of the same user afterwards.
func TestTokensEndWhenAuthenticationIsDisabledElsewhere(t *testing.T) {
	w := startWatched(t, Options{VerifiedReads: true})
	auth := pb.NewAuthClient(w.conn)
	_, err := auth.UserAdd(w.ctx, &pb.AuthUserAddRequest{Name: kv.Root, Password: kv.Root})
	must(t, err)
	_, err = auth.UserGrantRole(w.ctx, &pb.AuthUserGrantRoleRequest{User: kv.Root, Role: kv.Root})
	must(t, err)
	_, err = auth.AuthEnable(w.ctx, &pb.AuthEnableRequest{})
	must(t, err)
	read := func(ctx context.Context, verified bool) error {
		_, err := pb.NewKVClient(w.conn).Range(ctx, &pb.RangeRequest{Key: []byte("first"), Serializable: verified})
		return err
	}
	logIn := func() (withToken context.Context) {
		w.as(kv.Root, func(ctx context.Context, _ string) error {
			withToken = ctx
			return errors.Join(read(ctx, false), read(ctx, true))
		})
		return withToken
	}
	old := logIn()
	_, err = w.direct.Login(w.ctx, kv.Root, kv.Root)
	must(t, err)
	for _, verb := range []kv.Verb{kv.AccessDisable, kv.AccessEnable} {
		_, err := w.direct.As(kv.Root).Execute(w.ctx, kv.Access{Do: verb})
		must(t, err)
	}
	for _, when := range []string{"before", "after"} {
		if err := read(old, false); !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
			t.Errorf("%s the next login, the old token gets %v", when, err)
		}
		logIn()
	}
}

// The replicas give that user no proof, so the gateway asks a quorum.
func TestVerifiedReadsServeAReaderOfSomeKeys(t *testing.T) {
	w := startWatched(t, Options{VerifiedReads: true})
	w.put("a", "visible")
	reading, store := w.addReader(), pb.NewKVClient(w.conn)
	got, err := store.Range(reading, &pb.RangeRequest{Key: []byte("a"), Serializable: true})
	if must(t, err); len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "visible" {
		t.Errorf("got %v", got)
	}
	if _, err := store.Range(reading, &pb.RangeRequest{Key: []byte("first"), Serializable: true}); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		t.Errorf("a hidden key: %v", err)
	}
}
