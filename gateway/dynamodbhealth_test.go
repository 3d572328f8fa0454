package gateway_test

import (
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestDynamoDBTellsALoadBalancerWhetherItIsReady(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	o := cluster.Options
	o.Timeout = time.Second
	g, err := gateway.New(gateway.Options{Client: testcluster.Connect(t, o)})
	must(err)
	t.Cleanup(g.Close)
	d, err := g.NewDynamoDB(gateway.DynamoDBOptions{})
	must(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	var serving sync.WaitGroup
	serving.Go(func() { _ = d.Serve(gateway.Listener{Listener: l}) })
	t.Cleanup(func() { d.Close(); serving.Wait() })
	answers := func(status int) func() bool {
		return func() bool {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+l.Addr().String(), nil)
			must(err)
			response, err := http.DefaultClient.Do(r)
			must(err)
			must(response.Body.Close())
			return response.StatusCode == status
		}
	}
	testcluster.Until(t, "GET / succeeds", answers(http.StatusOK))
	cluster.StopAll()
	testcluster.Until(t, "GET / fails", answers(http.StatusServiceUnavailable))
}
