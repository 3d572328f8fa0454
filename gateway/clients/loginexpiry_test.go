package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// TestLoginsExpire uses two gateways with different keys. All callers are the same user, so their
// logins keep renewing the one that the replicas know of each gateway.
func TestLoginsExpire(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	dir := filepath.Join(t.TempDir(), "demo")
	initTwoClients(t, dir)
	first := startTagmaIn(t, dir)
	second, _ := startGateway(t, filepath.Join(dir, "client-1"), "--timeout", "1m")
	prepare(t, dial(t, first))
	root := connectWith(t, clientv3.Config{Endpoints: []string{first, second}, Username: "root", Password: "root"})
	events := root.Watch(ctx, "watched", clientv3.WithCreatedNotify())
	<-events
	lease, err := root.Grant(ctx, 15)
	check(t, err)
	renewals, err := root.KeepAlive(ctx, lease.ID)
	check(t, err)

	tagma := commands(t, dir)
	// etcd's client gives up a watch whose new token has expired already, and a login can take 3 s on a busy machine.
	for _, ttl := range []string{"10s", "0"} { // the first ends the logins, and the second extends none
		var token string
		var stream *http.Response
		testcluster.Await(t, func() error { // on a busy machine, a token may expire before its use
			token = rootToken(ctx, t, first)
			if stream = getWithToken(ctx, t, first, "/v1/watch?prefix=idle", token); stream.StatusCode != http.StatusOK {
				return errors.New(stream.Status)
			}
			return readWithToken(ctx, t, second, token)
		})
		tagma.Output("config", "set", "login-ttl", ttl)
		rootToken(ctx, t, first)
		if ttl == "0" { // the watch outlives a mere expiry
			testcluster.Until(t, "the token to expire", func() bool {
				return getWithToken(ctx, t, first, "/v1/keys/k", token).StatusCode == http.StatusUnauthorized
			})
		} else if text, err := io.ReadAll(stream.Body); !strings.Contains(string(text), "event: error") {
			t.Fatalf("the watch of an ended login ends with %q, %v", text, err)
		}
		for _, address := range []string{first, second} {
			rootToken(ctx, t, address)
			if err := readWithToken(ctx, t, address, token); !errors.Is(err, rpctypes.ErrInvalidAuthToken) {
				t.Errorf("after another login, an expired token gets %v", err)
			}
			sealed, _, _ := strings.Cut(token, ".")
			for _, text := range []string{token, sealed, fmt.Sprint(sealed, ".", int64(1)<<62, ".0")} {
				if r := getWithToken(ctx, t, address, "/v1/keys/k", text); r.StatusCode != http.StatusUnauthorized {
					t.Errorf("the HTTP API answers %s to the token %s", r.Status, text)
				}
			}
		}
		_, err = root.Put(ctx, "watched", ttl, clientv3.WithLease(lease.ID))
		check(t, err)
		if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Value) != ttl {
			t.Fatalf("the watcher gets %v, %v", r.Events, r.Err())
		}
	}
	for range len(renewals) + 1 {
		if <-renewals == nil {
			t.Fatal("the keep-alives have ended")
		}
	}
	check(t, root.Watcher.Close())
	expiresWhileIdle(t, tagma)
	compactsOnlyAsDelegate(t, tagma)
}

// compactsOnlyAsDelegate follows the advice of a gateway that has no login for its auto-compaction.
func compactsOnlyAsDelegate(t *testing.T, tagma testcluster.CLI) {
	flags := []string{"--auto-compaction-mode", "revision", "--auto-compaction-retention", "1", "--user", "root", "--timeout", "1m"}
	plain, delegate := filepath.Join(t.TempDir(), "plain"), filepath.Join(t.TempDir(), "delegate")
	tagma.Output("client", "add", "--out", plain, "--rights", "admin")
	_, _, said := hearGateway(t, plain, flags...)
	if line := said.Next(); !strings.Contains(line, "delegate right") {
		t.Errorf("without a login, the gateway logs %q", line)
	}
	tagma.Output("client", "add", "--out", delegate, "--rights", "admin,delegate")
	startGateway(t, delegate, flags...)
	testcluster.Await(t, func() error { return tagma.Run("get", "k", "--rev", "1", "--user", "reader").Check(1, "compacted") })
}

// expiresWhileIdle sends only unordered reads while it waits.
func expiresWhileIdle(t *testing.T, tagma testcluster.CLI) {
	tagma.Output("config", "set", "login-ttl", "1s")
	tagma.Stdin("reader\n").Expect(0, "Logged in for 1s", "user", "login", "reader")
	testcluster.Await(t, func() error { return tagma.Run("get", "k", "--user", "reader").Check(1, "tagma user login") })
	tagma.Output("config", "set", "login-ttl", "1h")
	tagma.Expect(1, "not logged in", "get", "k", "--user", "reader")
	tagma.Stdin("reader\n").Expect(0, "Logged in for 1h", "user", "login", "reader")
	tagma.Output("get", "k", "--user", "reader")
}

func rootToken(ctx context.Context, t *testing.T, address string) string {
	login, err := connectWith(t, clientv3.Config{Endpoints: []string{address}}).Authenticate(ctx, "root", "root")
	check(t, err)
	return login.Token
}

func readWithToken(ctx context.Context, t *testing.T, address, token string) error {
	_, err := connectWith(t, clientv3.Config{Endpoints: []string{address}, Token: token}).Get(ctx, "k")
	return err
}

func getWithToken(ctx context.Context, t *testing.T, address, path, token string) *http.Response {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	check(t, err)
	request.Header.Set("Authorization", token)
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	t.Cleanup(func() { check(t, response.Body.Close()) })
	return response
}
