//go:build deploy && linux

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// application is a pod from gateway-sidecar.yaml. Its gateway finds the nodes through the cluster's
// DNS, and the test makes its requests through a forwarded port.
type application struct {
	name, url string

	acknowledged atomic.Int64 // the keys NAME/0 and so on
	failures     []error
	slowest      time.Duration
}

// startApplication uses the file and the image of a build: "previous" or "current".
func (o *operator) startApplication(build string) *application {
	o.run(fmt.Sprintf(`sed 's/^  name: app$/  name: %[2]s/' %[1]s/%[2]s/deploy/helm/gateway-sidecar.yaml | kubectl create -f -
		kubectl wait pod/%[2]s --for=condition=Ready --timeout=5m`, o.sandbox, build))
	forward := testcluster.NewCLI(o.T, "kubectl").Start("port-forward", "pod/"+build, ":2379")
	return &application{name: build, url: "http://" + strings.Fields(forward.Stdout.Find("Forwarding from "))[0]}
}

func (a *application) request(method, path, body string) ([]byte, error) {
	request, err := http.NewRequest(method, a.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", response.Status, answer)
	}
	return answer, errors.Join(err, response.Body.Close())
}

// write puts up to 20 new keys a second until ctx ends. Every put that fails is recorded.
func (a *application) write(ctx context.Context) {
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	for ctx.Err() == nil {
		began := <-pace.C
		if _, err := a.request(http.MethodPut, fmt.Sprintf("/v1/keys/%s/%d", a.name, a.acknowledged.Load()), "value"); err != nil {
			a.failures = append(a.failures, fmt.Errorf("%s: %w", began.Format(time.TimeOnly), err))
		} else {
			a.acknowledged.Add(1)
		}
		a.slowest = max(a.slowest, time.Since(began))
	}
}

// awaitWrites waits for twenty more writes of each application.
func awaitWrites(t testing.TB, applications []*application) {
	for _, a := range applications {
		want := a.acknowledged.Load() + 20
		testcluster.Await(t, func() error {
			if got := a.acknowledged.Load(); got < want {
				return fmt.Errorf("the gateway of the %s build has acknowledged %d writes, want %d", a.name, got, want)
			}
			return nil
		})
	}
}

// hasAllKeys checks through the application's own gateway that no acknowledged key is missing.
func (a *application) hasAllKeys() error {
	answer, err := a.request(http.MethodGet, "/v1/range?limit=1&prefix="+a.name+"/", "")
	if err != nil {
		return err
	}
	var page struct{ Count int64 }
	if err := json.Unmarshal(answer, &page); err != nil || page.Count != a.acknowledged.Load() {
		return fmt.Errorf("%d keys were acknowledged, but the answer is %s", a.acknowledged.Load(), answer)
	}
	return nil
}
