package clients

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	clientv3 "go.etcd.io/etcd/client/v3"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// TestLongCalls expects the same of etcd and Tagma from calls that wait: locks and watches.
func TestLongCalls(t *testing.T) {
	scenario := func(t *testing.T, address string) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		root := connectWith(t, clientv3.Config{Endpoints: []string{address}, Username: "root", Password: "root"})
		lockErrors(ctx, t, root)
		watchAcrossLogins(ctx, t, root)
		watchOverWebSocket(ctx, t, root)
		startManyWatchers(ctx, t, root)
	}
	t.Run("etcd", func(t *testing.T) { scenario(t, startEtcdAt(t, t.TempDir(), testport.Address(t))) })
	t.Run("tagma", func(t *testing.T) {
		address := startForBulkWork(t)
		scenario(t, address)
		url := "ws://" + address + "/v3/watch"
		_, response, err := websocket.DefaultDialer.Dial(url, http.Header{"Origin": {"https://example.org"}})
		if response == nil || response.StatusCode != http.StatusForbidden {
			t.Errorf("from another origin: %v", err)
		}
		_, _, err = sendOverWebSocket(t, url, "", "{").ReadMessage()
		wantError(t, err, "one JSON request")
		wantMessage(t, sendOverWebSocket(t, "ws://"+address+"/v3/kv/range", "", `{"key":"aw=="}`), "user name is empty")
	})
}

func lockErrors(ctx context.Context, t *testing.T, c *clientv3.Client) {
	conn, name := c.ActiveConnection(), []byte("lock")
	locks := lockpb.NewLockClient(conn)
	_, err := locks.Lock(ctx, &lockpb.LockRequest{Name: name, Lease: 404})
	wantError(t, err, "Unknown desc = etcdserver: requested lease not found")
	_, err = electionpb.NewElectionClient(conn).Campaign(ctx, &electionpb.CampaignRequest{Name: name, Lease: 404})
	wantError(t, err, "Unknown desc = etcdserver: requested lease not found")
	_, err = locks.Unlock(ctx, &lockpb.UnlockRequest{})
	wantError(t, err, "Unknown desc = etcdserver: key is not provided")

	first, err := locks.Lock(ctx, &lockpb.LockRequest{Name: name})
	check(t, err)
	lease, err := c.Grant(ctx, 600)
	check(t, err)
	ended := make(chan error, 1)
	go func() {
		_, err := locks.Lock(ctx, &lockpb.LockRequest{Name: name, Lease: int64(lease.ID)})
		ended <- err
	}()
	waiting(ctx, t, conn, 2)
	_, err = c.Revoke(ctx, lease.ID)
	check(t, err)
	_, err = locks.Unlock(ctx, &lockpb.UnlockRequest{Key: first.Key})
	check(t, err)
	wantError(t, <-ended, "Unknown desc = mutex: session is expired")
}

// watchAcrossLogins enables authentication, and then sets the password again, under a watch.
func watchAcrossLogins(ctx context.Context, t *testing.T, root *clientv3.Client) {
	events := root.Watch(ctx, "watched", clientv3.WithCreatedNotify())
	<-events
	arrives := func(value string) {
		_, err := root.Put(ctx, "watched", value)
		check(t, err)
		if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Value) != value {
			t.Fatalf("%s: %v, %v", value, r.Events, r.Err())
		}
	}
	arrives("anonymous")
	prepare(t, dial(t, root.Endpoints()[0]))
	arrives("enabled")
	_, err := root.UserChangePassword(ctx, "root", "root")
	check(t, err)
	arrives("password set")
}

func sendOverWebSocket(t *testing.T, url, token, request string) *websocket.Conn {
	var dialer websocket.Dialer
	if token != "" {
		dialer.Subprotocols = []string{"Bearer", token}
	}
	conn, _, err := dialer.Dial(url, nil)
	check(t, err)
	t.Cleanup(func() { check(t, conn.Close()) })
	check(t, conn.SetReadDeadline(time.Now().Add(2*time.Minute)))
	check(t, conn.WriteMessage(websocket.TextMessage, []byte(request)))
	return conn
}

func wantMessage(t *testing.T, conn *websocket.Conn, want string) {
	t.Helper()
	if _, text, err := conn.ReadMessage(); !strings.Contains(string(text), want) {
		t.Fatalf("got %s, %v; want %s", text, err, want)
	}
}

func watchOverWebSocket(ctx context.Context, t *testing.T, root *clientv3.Client) {
	login, err := root.Authenticate(ctx, "reader", "reader")
	check(t, err)
	conn := sendOverWebSocket(t, "ws://"+root.Endpoints()[0]+"/v3/watch", login.Token, `{"create_request":{"key":"aw=="}}`)
	wantMessage(t, conn, `"created"`)
	_, err = root.Put(ctx, "k", "v")
	check(t, err)
	wantMessage(t, conn, `"dg=="`)
	check(t, conn.WriteMessage(websocket.TextMessage, []byte(`{"create_request":{"key":"eg=="}}`)))
	wantMessage(t, conn, "permission denied")
}

func startManyWatchers(ctx context.Context, t *testing.T, root *clientv3.Client) {
	reader := connectWith(t, clientv3.Config{Endpoints: root.Endpoints(), Username: "reader", Password: "reader"})
	began := time.Now()
	for i := range 1000 {
		created := <-reader.Watch(ctx, "k/"+strconv.Itoa(i), clientv3.WithCreatedNotify())
		check(t, created.Err())
	}
	t.Logf("1,000 watchers: %.2f s", time.Since(began).Seconds())
	_, err := root.Put(ctx, "k/last", "before")
	check(t, err)
	events := reader.Watch(ctx, "k/last", clientv3.WithCreatedNotify())
	<-events
	_, err = root.Put(ctx, "k/last", "after")
	check(t, err)
	if r := <-events; len(r.Events) != 1 || string(r.Events[0].Kv.Value) != "after" {
		t.Errorf("the last watcher got %v, %v", r.Events, r.Err())
	}
	denied := <-reader.Watch(ctx, "z")
	wantError(t, denied.Err(), "permission denied")
}
