package gateway

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// as calls do with a new token of a user until it succeeds. On a busy machine, a token may expire before its use.
func (w *watched) as(user string, do func(ctx context.Context, token string) error) {
	w.Helper()
	testcluster.Await(w, func() error {
		login, err := pb.NewAuthClient(w.conn).Authenticate(w.ctx, &pb.AuthenticateRequest{Name: user, Password: user})
		if err != nil {
			return err
		}
		return do(metadata.AppendToOutgoingContext(w.ctx, rpctypes.TokenFieldNameGRPC, login.Token), login.Token)
	})
}

// watchUntilExpired returns a stream with watchers 0 and 1 of the keys a and b, and the lines of a /v1/watch
// of a. Their login has expired at the replicas.
func (w *watched) watchUntilExpired(user string) (s watchStream, lines *bufio.Scanner) {
	var who session
	w.as(user, func(ctx context.Context, token string) (err error) {
		if who, _ = w.g.users.open(token); who.term.end == 0 {
			return errors.New("login-ttl is not in force yet")
		}
		s = w.stream(ctx)
		for _, key := range []string{"a", "b"} {
			if err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}); err != nil {
				return err
			}
			if r, err := s.Recv(); err != nil || r.Canceled {
				return fmt.Errorf("the creation of a watcher gets %v, %w", r, err)
			}
		}
		request, err := http.NewRequestWithContext(w.ctx, http.MethodGet, "http://"+w.address+"/v1/watch?from=a&to=a%00", nil)
		must(w, err)
		request.Header.Set("Authorization", token)
		response, err := http.DefaultClient.Do(request)
		must(w, err)
		w.Cleanup(func() { must(w, response.Body.Close()) })
		if lines = bufio.NewScanner(response.Body); response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
	testcluster.Until(w, "the login to expire", func() bool {
		_, err := who.as(w.direct).Execute(w.ctx, kv.Access{Do: kv.AccessCheck})
		return errors.Is(err, kv.CodeNotLoggedIn) && w.g.users.terms.over(who.term)
	})
	return s, lines
}

// nextData returns the data of the next server-sent event, or "" at the end of the stream.
func nextData(lines *bufio.Scanner) string {
	for lines.Scan() {
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			return data
		}
	}
	return ""
}

func TestWatchOutlivesItsToken(t *testing.T) {
	w := startWatched(t, Options{})
	auth := pb.NewAuthClient(w.conn)
	for _, user := range []string{"root", "watcher"} {
		_, err := auth.UserAdd(w.ctx, &pb.AuthUserAddRequest{Name: user, Password: user})
		must(t, err)
		_, err = auth.UserGrantRole(w.ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: "root"})
		must(t, err)
	}
	_, err := auth.AuthEnable(w.ctx, &pb.AuthEnableRequest{})
	must(t, err)
	w.cluster.Submit(testcluster.Admin(t, w.cluster.Options), &directory.Configure{Name: directory.LoginTTLName, Value: "2s"})
	s, lines := w.watchUntilExpired("watcher")
	expectEvent := func() {
		t.Helper()
		w.as("root", func(ctx context.Context, _ string) error {
			put, err := pb.NewKVClient(w.conn).Put(ctx, &pb.PutRequest{Key: []byte("a")})
			if err == nil {
				s.events(put.Header.Revision)
			}
			return err
		})
		if data := nextData(lines); !strings.Contains(data, `"key":"a"`) {
			t.Fatalf("/v1/watch gets %q for a put", data)
		}
	}
	expectEvent()

	s.cancel(1)
	f := w.g.users.allFeeds()[0]
	testcluster.Until(t, "the replicas to refuse a narrower subscription", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.pause > 0
	})
	expectEvent()

	w.as("root", func(ctx context.Context, _ string) error {
		_, err := auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "watcher", Password: "another"})
		return err
	})
	if r, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("after a new password, the stream gets %v, %v", r, err)
	}
	if data := nextData(lines); !strings.Contains(data, `"error"`) {
		t.Errorf("after a new password, /v1/watch gets %q", data)
	}
}
