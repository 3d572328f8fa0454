package frontend

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const anyPort = "127.0.0.1:0"

func TestDynamoDB(t *testing.T) {
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	t.Run("options", func(t *testing.T) { checkDynamoDBOptions(t, cluster.Client) })
	t.Run("certificates", func(t *testing.T) { checkDynamoDBCertificates(t, cluster.Client) })
	t.Run("loopback", func(t *testing.T) { checkDynamoDBLoopbackHasTLS(t, cluster.Client) })
	t.Run("monitor", func(t *testing.T) { checkDynamoDBMonitor(t, cluster.Client) })
	t.Run("drain", func(t *testing.T) { checkDynamoDBDrains(t, cluster.Client) })
	t.Run("connections", func(t *testing.T) { checkDynamoDBSharesConnections(t, cluster.Client) })
}

func listTables(t *testing.T, c *client.Client, url string) *http.Request {
	id, secret := gateway.DynamoDBCredentials(c)
	return testcluster.AccessKey{ID: id, Secret: secret}.Request(t, url, "ListTables", "{}")
}

// answer returns the status and the body of a response, or the error in its place.
func answer(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	body, err := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s %v", response.StatusCode, body, cmp.Or(err, response.Body.Close()))
}

const noTables = `200 {"TableNames":[]}`

func expectText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func checkDynamoDBOptions(t *testing.T, c *client.Client) {
	for _, x := range []struct{ listen, dynamoDB, keyspace, want string }{
		{anyPort, elsewhere, "", "--dynamodb-listen " + anyPort + "," + elsewhere + ": others could use this gateway's key"},
		{NoListen, elsewhere, "", "--dynamodb-listen " + elsewhere + ": others could use"},
		{NoListen, "http://" + elsewhere, "", "--dynamodb-listen http://" + elsewhere + ": others could use"},
		{NoListen, "https://" + anyPort, "", "TLS needs a certificate"},
		{NoListen, "", "", "nothing to serve"},
		{anyPort, "8000", "", `--dynamodb-listen "8000" needs a host and a port`},
		{DefaultListen, DefaultListen, "", "etcd's API already has that address"},
		{NoListen, anyPort, strings.Repeat("k", 200), "too little room"},
	} {
		o := Options{Listen: x.listen, DynamoDB: DynamoDBOptions{x.dynamoDB, gateway.DynamoDBOptions{Keyspace: x.keyspace}}}
		_, err := Open(t.Context(), c, o)
		expectText(t, fmt.Sprint(err), x.want)
	}
}

func checkDynamoDBCertificates(t *testing.T, c *client.Client) {
	server, known := testcluster.NewCertificate(t), testcluster.NewCertificate(t)
	o := Options{Cert: server.File, Key: server.KeyFile, DynamoDB: DynamoDBOptions{Listen: elsewhere}}
	s := run(t, c, o) // with neither a CA nor authentication
	expectText(t, answer(server.Client().Do(listTables(t, c, "https://"+s.DynamoDBAddresses()))), noTables)

	o.CACert = known.File
	s = run(t, c, o)
	expectText(t, answer(server.Client().Do(listTables(t, c, "https://"+s.DynamoDBAddresses()))), noTables)
	must(t, greet(s.Addresses(), caller(server, known)))
	if got := answer(server.Client().Get("https://" + s.Addresses() + "/version")); strings.HasPrefix(got, "200") {
		t.Errorf("etcd's port has served a client without a certificate: %s", got)
	}
	if got := answer(server.Client().Do(listTables(t, c, "http://"+s.DynamoDBAddresses()))); strings.HasPrefix(got, "200") {
		t.Errorf("a client was served without TLS: %s", got)
	}
}

// checkDynamoDBLoopbackHasTLS gives a certificate, which then applies to every address without a scheme.
func checkDynamoDBLoopbackHasTLS(t *testing.T, c *client.Client) {
	server := testcluster.NewCertificate(t)
	s := run(t, c, Options{Cert: server.File, Key: server.KeyFile, DynamoDB: DynamoDBOptions{Listen: anyPort}})
	expectText(t, answer(server.Client().Do(listTables(t, c, "https://"+s.DynamoDBAddresses()))), noTables)
}

func checkDynamoDBMonitor(t *testing.T, c *client.Client) {
	for _, listen := range []string{anyPort, NoListen} {
		s, err := Open(t.Context(), c, Options{Listen: listen, DynamoDB: DynamoDBOptions{Listen: anyPort}})
		must(t, err)
		stop, monitor := s.Start(), s.monitored().Monitor()
		get := func(path string) string {
			w := httptest.NewRecorder()
			monitor.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			return answer(w.Result(), nil)
		}
		testcluster.Await(t, func() error { return s.monitored().Ready(t.Context()) })
		expectText(t, get("/readyz"), "200 ok")
		expectText(t, answer(http.DefaultClient.Do(listTables(t, c, s.DynamoDBURL()))), noTables)
		expectText(t, get("/metrics"), `tagma_dynamodb_requests_total{code="OK",operation="ListTables"} 1`)
		expectText(t, get("/metrics"), "tagma_gateway_connections 1")
		stop()
		expectText(t, get("/readyz"), "503 ")
	}
}

func TestDynamoDBIsNotReadyWithoutTheCluster(t *testing.T) {
	cluster := testcluster.Create(t, testcluster.Genesis(4))
	c := testcluster.Connect(t, client.Options{Dir: cluster.Dir, Timeout: 100 * time.Millisecond})
	s, err := Open(t.Context(), c, Options{Listen: NoListen, DynamoDB: DynamoDBOptions{Listen: anyPort}})
	must(t, err)
	defer s.Start()()
	expectText(t, fmt.Sprint(s.monitored().Ready(t.Context())), "the cluster executes no writes")
}

// checkDynamoDBDrains holds a request's body back until the gateway has closed its port.
func checkDynamoDBDrains(t *testing.T, c *client.Client) {
	s, err := Open(t.Context(), c, Options{Listen: anyPort, DynamoDB: DynamoDBOptions{Listen: anyPort}})
	must(t, err)
	ctx, shutDown := context.WithCancel(t.Context())
	defer shutDown()
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx, slog.New(slog.DiscardHandler), testenv.Patience()) }()

	r := listTables(t, c, s.DynamoDBURL())
	r.Header.Set("Expect", "100-continue")
	var text strings.Builder
	must(t, r.Write(&text))
	conn, err := net.Dial("tcp", s.DynamoDBAddresses())
	must(t, err)
	defer func() { must(t, conn.Close()) }()
	_, err = io.WriteString(conn, strings.TrimSuffix(text.String(), "{}"))
	must(t, err)
	responses := bufio.NewReader(conn)
	expectText(t, answer(http.ReadResponse(responses, r)), "100 ")

	shutDown()
	testcluster.Until(t, "the port is closed", func() bool {
		other, err := net.Dial("tcp", s.DynamoDBAddresses())
		return err != nil || other.Close() != nil
	})
	select {
	case err := <-ended:
		t.Fatalf("the gateway has ended with %v during a request", err)
	default:
	}
	_, err = io.WriteString(conn, "{}")
	must(t, err)
	expectText(t, answer(http.ReadResponse(responses, r)), noTables)
	must(t, <-ended)
}

func checkDynamoDBSharesConnections(t *testing.T, c *client.Client) {
	s := run(t, c, Options{DynamoDB: DynamoDBOptions{Listen: anyPort}, Gateway: gateway.Options{MaxConnections: 1}})
	metrics := func() string {
		w := httptest.NewRecorder()
		s.monitored().Monitor().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return w.Body.String()
	}
	testcluster.Await(t, func() error { return s.monitored().Ready(t.Context()) })
	watch, err := http.Get("http://" + s.Addresses() + "/v1/watch?prefix=k")
	must(t, err)
	once := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	if got := answer(once.Do(listTables(t, c, s.DynamoDBURL()))); strings.HasPrefix(got, "200") {
		t.Errorf("a second connection was served beside a watch: %s", got)
	}
	expectText(t, metrics(), `tagma_gateway_refused_total{limit="connections"} 1`)
	must(t, watch.Body.Close())
	testcluster.Until(t, "the watch's connection is free", func() bool {
		return strings.HasPrefix(answer(once.Do(listTables(t, c, s.DynamoDBURL()))), noTables)
	})
}
