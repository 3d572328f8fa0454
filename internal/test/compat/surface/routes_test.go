package surface

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

var metricType = regexp.MustCompile(`(?m)^# TYPE ((?:tagma|etcd)_.*)$`)

// request observes the answer to "METHOD PATH [BODY]" and returns its status code.
func (o *observer) request(server, address, line string) int {
	parts := append(strings.SplitN(line, " ", 3), "")
	request, err := http.NewRequestWithContext(o.t.Context(), parts[0], "http://"+address+parts[1], strings.NewReader(parts[2]))
	check(o.t, err)
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(request)
	check(o.t, err)
	defer func() { check(o.t, response.Body.Close()) }()
	subject := fmt.Sprintf("%s %s %s %d", server, parts[0], parts[1], response.StatusCode)
	if response.StatusCode == http.StatusServiceUnavailable {
		return response.StatusCode
	}
	o.add("%s", subject)
	if strings.Contains(parts[1], "/watch") { // endless: read one event
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			if event := bytes.TrimPrefix(lines.Bytes(), []byte("data:")); json.Valid(event) {
				o.fields(subject, event)
				break
			}
		}
		return response.StatusCode
	}
	body, err := io.ReadAll(response.Body)
	check(o.t, err)
	for _, metric := range metricType.FindAllSubmatch(body, -1) {
		o.add("%s: %s", subject, metric[1])
	}
	if parts[1] != "/v1/openapi.json" && parts[2] != malformed {
		o.fields(subject, body)
	}
	return response.StatusCode
}

// requests waits for the server to be available for each request.
func (o *observer) requests(server, address string, lines ...string) {
	for _, line := range lines {
		testcluster.Await(o.t, func() error {
			if o.request(server, address, line) == http.StatusServiceUnavailable {
				return fmt.Errorf("the %s is unavailable for %s", server, line)
			}
			return nil
		})
	}
}

func (o *observer) monitorRoutes(address string) {
	o.requests("monitor", address, "GET /livez", "GET /readyz", "GET /metrics", "GET /debug/state",
		"GET /debug/pprof/", "GET /debug/pprof/heap", "GET /debug/pprof/profile?seconds=1")
}

// malformed is a body that an existing route refuses without any effect.
const malformed = "malformed"

func (o *observer) startGateway() string {
	address, _ := o.cli().Gateway("-w", "json")
	return address
}

func (o *observer) gatewayRoutes() {
	address := o.startGateway()
	o.requests("gateway", address, "GET /version", "GET /livez", "GET /readyz", "GET /health", "GET /v1/openapi.json", "GET /v1/evidence",
		"PUT /v1/keys/k text", "GET /v1/keys/k", "GET /v1/keys/k?rev=5", "DELETE /v1/keys/k",
		"GET /v1/range?from=a&to=z&limit=3&rev=10", "GET /v1/range?prefix=g&values=false", "GET /v1/range?prefix=%FF",
		"DELETE /v1/range?prefix=pair", "DELETE /v1/range?from=x&to=y", "GET /v1/watch?prefix=leased&rev=5", "GET /v1/watch?from=d&to=e&rev=6",
		`POST /v1/txn {"if":[{"key":"k","mod":0}],"then":[{"key":"k","value":"1"},{"key":"k"},{"key":"a","delete":true}],"else":[{"key64":"aw==","value64":"aw=="}]}`,
		`POST /v3/kv/put {"key":"aw==","value":"aw==","prev_kv":true}`, `POST /v3/kv/range {"key":"aw=="}`, `POST /v3/kv/range {}`,
		`POST /v3/lease/grant {"TTL":60}`, "POST /v3/cluster/member/list {}", "POST /v3/maintenance/status {}", "GET /metrics",
		`POST /v3/lease/keepalive {"ID":1}`, `POST /v3/watch {"create_request":{"key":"aw=="}}`)
	for route := range strings.FieldsSeq(etcdRoutes) {
		o.requests("gateway", address, "POST /v3/"+route+" "+malformed)
	}
	o.grpcMethods(address)
}

// grpcMethods sends every method an empty request. One that waits for more exists too.
func (o *observer) grpcMethods(address string) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(o.t, err)
	defer func() { check(o.t, conn.Close()) }()
	ctx, cancel := context.WithTimeout(o.t.Context(), 3*time.Second)
	defer cancel()
	var calls sync.WaitGroup
	var mu sync.Mutex
	call := func(method string) {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		if err == nil {
			_ = stream.SendMsg(&emptypb.Empty{}) // RecvMsg reports the status
			err = stream.RecvMsg(&emptypb.Empty{})
		}
		mu.Lock()
		defer mu.Unlock()
		if status.Code(err) != codes.Unimplemented {
			o.add("grpc %s", method)
		}
	}
	for _, service := range []grpc.ServiceDesc{pb.KV_ServiceDesc, pb.Lease_ServiceDesc, pb.Watch_ServiceDesc, pb.Cluster_ServiceDesc, pb.Auth_ServiceDesc,
		pb.Maintenance_ServiceDesc, v3lockpb.Lock_ServiceDesc, v3electionpb.Election_ServiceDesc, grpc_health_v1.Health_ServiceDesc} {
		for _, m := range service.Methods {
			calls.Go(func() { call("/" + service.ServiceName + "/" + m.MethodName) })
		}
		for _, s := range service.Streams {
			calls.Go(func() { call("/" + service.ServiceName + "/" + s.StreamName) })
		}
	}
	calls.Wait()
}

// etcdRoutes are the routes under /v3/ that take one request, not a stream of them.
const etcdRoutes = `
	auth/authenticate auth/disable auth/enable auth/role/add auth/role/delete auth/role/get auth/role/grant auth/role/list
	auth/role/revoke auth/status auth/user/add auth/user/changepw auth/user/delete auth/user/get auth/user/grant
	auth/user/list auth/user/revoke cluster/member/add cluster/member/list cluster/member/promote cluster/member/remove
	cluster/member/update election/campaign election/leader election/observe election/proclaim election/resign
	kv/compaction kv/deleterange kv/lease/leases kv/lease/revoke kv/lease/timetolive kv/put kv/range kv/txn lease/grant
	lease/leases lease/revoke lease/timetolive lock/lock lock/unlock maintenance/alarm
	maintenance/defragment maintenance/downgrade maintenance/hash maintenance/hashkv maintenance/snapshot
	maintenance/status maintenance/transfer-leadership`
