package clients

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/kv"
)

// TestGatewayOperation runs gateways of one cluster, each case in a keyspace of its own.
func TestGatewayOperation(t *testing.T) {
	tagma := cli{filepath.Join(t.TempDir(), "demo")}
	startTagmaIn(t, tagma.dir)
	for _, c := range []struct {
		name string
		run  func(*operation)
	}{
		{"unordered", (*operation).ordersNothingForStrangers}, // first, while no lease can expire
		{"forged-tokens", (*operation).limitsForgedTokens},
		{"read-only", (*operation).readOnlyKey},
		{"rights", (*operation).streamsEndWithTheirRights},
		{"auth-disabled", (*operation).tableWatchEndsWithAuthentication},
		{"compaction", (*operation).exportsBesideCompaction},
		{"leader", (*operation).leaderFailsOver},
		{"listen", (*operation).listenAddresses},
		{"drain", (*operation).drains},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			direct, err := client.Open(client.Options{Dir: tagma.dir, Keyspace: c.name, Timeout: time.Minute})
			check(t, err)
			defer direct.Close()
			c.run(&operation{T: t, ctx: ctx, cli: tagma, keyspace: c.name, direct: direct})
		})
	}
}

type operation struct {
	*testing.T
	ctx      context.Context
	cli      cli
	keyspace string
	direct   *client.Client
}

func (o *operation) gateway(flags ...string) (address string, pid int) {
	return startGateway(o.T, o.cli.dir, append(flags, "--keyspace", o.keyspace, "--timeout", "1m")...)
}

func (o *operation) must(_ any, err error) {
	o.Helper()
	check(o.T, err)
}

func (o *operation) request(method, url, token string, body io.Reader) *http.Response {
	r, err := http.NewRequestWithContext(o.ctx, method, "http://"+url, body)
	check(o.T, err)
	if token != "" {
		r.Header.Set("Authorization", token)
	}
	response, err := http.DefaultClient.Do(r)
	check(o.T, err)
	o.Cleanup(func() { check(o.T, response.Body.Close()) })
	return response
}

// text reads a response to its end.
func (o *operation) text(r *http.Response) string {
	o.Helper()
	body, err := io.ReadAll(r.Body)
	check(o.T, err)
	return fmt.Sprint(r.StatusCode, " ", string(body))
}

func (o *operation) expect(method, url, body, want string) {
	o.Helper()
	if got := o.text(o.request(method, url, "", strings.NewReader(body))); !strings.Contains(got, want) {
		o.Errorf("%s %s: got %q, want %q", method, url, got, want)
	}
}

func (o *operation) ordersNothingForStrangers() {
	metrics := testport.Address(o.T)
	address, _ := o.gateway("--metrics", metrics, "--log-level", "warn")
	prepare(o.T, dial(o.T, address))
	slot := func() int64 {
		u, err := o.direct.Usage(o.ctx)
		check(o.T, err)
		return u.Executed
	}
	const rounds = 10
	before := slot()
	for range rounds {
		o.expect("GET", metrics+"/health", "", "200")
		o.expect("GET", metrics+"/readyz/linearizable_read", "", "200 ok")
		o.expect("POST", address+"/v3/kv/put", `{"key":"YQ=="}`, "user name is empty")
		o.expect("POST", address+"/v3/lock/lock", `{"name":"YQ==","lease":"1"}`, "user name is empty")
		o.expect("PUT", address+"/v1/keys/a", "", "400")
	}
	if used := slot() - before; used >= rounds { // a read is ordered if the replicas are slow to agree
		o.Errorf("%d slots were ordered", used)
	}
}

// limitsForgedTokens sends tokens that only the replicas can refuse, after ordering a login.
func (o *operation) limitsForgedTokens() {
	address, _ := o.gateway()
	o.enableAuth(dial(o.T, address))
	before, err := o.direct.Usage(o.ctx)
	check(o.T, err)
	began := time.Now()
	for i := range 100 {
		if got := o.text(o.request("GET", address+"/v1/keys/a", fmt.Sprintf("%064d", i), nil)); !strings.HasPrefix(got, "401") {
			o.Fatal(got)
		}
	}
	after, err := o.direct.Usage(o.ctx)
	check(o.T, err)
	// Twice the limiter's burst and rate, since a read is ordered if the replicas are slow to agree.
	if used, allowed := after.Executed-before.Executed, 32+10*time.Since(began).Seconds(); float64(used) > allowed {
		o.Errorf("%d slots were ordered, want at most %.0f", used, allowed)
	}
}

// enableAuth creates only root, and returns its token.
func (o *operation) enableAuth(conn *grpc.ClientConn) string {
	rules := pb.NewAuthClient(conn)
	o.must(rules.UserAdd(o.ctx, &pb.AuthUserAddRequest{Name: "root", Password: "root"}))
	o.must(rules.UserGrantRole(o.ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	o.must(rules.AuthEnable(o.ctx, &pb.AuthEnableRequest{}))
	in, err := rules.Authenticate(o.ctx, &pb.AuthenticateRequest{Name: "root", Password: "root"})
	check(o.T, err)
	return in.Token
}

// tableWatchEndsWithAuthentication has the gateway vouch for a name that nothing checks any more.
func (o *operation) tableWatchEndsWithAuthentication() {
	address, _ := o.gateway()
	table, conn := o.createUnlistedTable(), dial(o.T, address)
	token := o.enableAuth(conn)
	watch := o.request("GET", address+"/v1/watch?prefix=k/&table=t", token, nil)
	o.must(pb.NewAuthClient(conn).AuthDisable(metadata.AppendToOutgoingContext(o.ctx, "token", token), &pb.AuthDisableRequest{}))
	o.must(table.Execute(o.ctx, kv.Put{Key: []byte("k/card"), Value: []byte("secret")}))
	for lines := bufio.NewScanner(watch.Body); !strings.Contains(lines.Text(), kv.CodeAccessDisabled.Error()); {
		if !lines.Scan() || strings.Contains(lines.Text(), "secret") {
			o.Fatalf("the watch sent %q, %v", lines.Text(), lines.Err())
		}
	}
}

func (o *operation) readOnlyKey() {
	dir := filepath.Join(o.TempDir(), "reader")
	o.cli.expect(o.T, "", 0, "", "client", "add", "--out", dir, "--read-only")
	address, _ := startGateway(o.T, dir, "--keyspace", o.keyspace, "--timeout", "1m")
	testcluster.Until(o, "the gateway is ready", func() bool { return strings.HasPrefix(o.text(o.request("GET", address+"/readyz", "", nil)), "200") })
	for path, want := range map[string]string{
		"/health": `200 {"health":"true"`, "/health?serializable=true": "200", "/livez/serializable_read": "200 ok\n",
		"/readyz/data_corruption": "200 ok\n", "/readyz/non_learner": "200 ok\n", "/readyz/other": "404",
		"/readyz/serializable_read?verbose":         "200 [+]serializable_read ok\nok\n",
		"/readyz?verbose&exclude=linearizable_read": "[+]serializable_read ok\nok\n",
	} {
		o.expect("GET", address+path, "", want)
	}
	o.expect("POST", address+"/v3/maintenance/status", "{}", `"leader"`)
	o.expect("POST", address+"/v3/maintenance/alarm", "{}", "200")
	o.expect("PUT", address+"/v1/keys/a", "", "403")
}

func (o *operation) watchOverHTTP(address, parameters, token string) (end func() string) {
	r := o.request("GET", address+"/v1/watch?prefix=k/"+parameters, token, nil)
	if r.StatusCode != http.StatusOK {
		o.Fatal(o.text(r))
	}
	return func() string { return o.text(r) }
}

// openStreams opens one stream of each kind on the keys below k/, and returns what waits for their ends.
func (o *operation) openStreams(address, token string) map[string]func() string {
	conn, ctx := dial(o.T, address), o.ctx
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	ends := map[string]func() string{"HTTP watch": o.watchOverHTTP(address, "", token)}
	if token == "" { // otherwise the open table needs root
		ends["table watch"] = o.watchOverHTTP(address, "&table=t", token)
	}
	w, err := pb.NewWatchClient(conn).Watch(ctx)
	check(o.T, err)
	check(o.T, w.Send(create(&pb.WatchCreateRequest{Key: []byte("k/"), RangeEnd: []byte("k0")})))
	o.must(w.Recv())
	ends["watch"] = func() string { return fmt.Sprint(w.Recv()) }

	socket := sendOverWebSocket(o.T, "ws://"+address+"/v3/watch", token, `{"create_request":{"key":"ay8="}}`)
	wantMessage(o.T, socket, `"created"`)
	ends["websocket"] = func() string {
		_, text, err := socket.ReadMessage()
		return fmt.Sprint(string(text), err)
	}
	observer, err := v3electionpb.NewElectionClient(conn).Observe(ctx, &v3electionpb.LeaderRequest{Name: k})
	check(o.T, err)
	o.must(observer.Recv())
	ends["observe"] = func() string { return fmt.Sprint(observer.Recv()) }

	keeper, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	check(o.T, err)
	check(o.T, keeper.Send(&pb.LeaseKeepAliveRequest{ID: 99}))
	o.must(keeper.Recv())
	ends["keep-alive"] = func() string { return fmt.Sprint(keeper.Recv()) }
	return ends
}

func (o *operation) expectEnds(ends map[string]func() string, reasons ...string) {
	o.Helper()
	for name, wait := range ends {
		got, named := wait(), false
		for _, reason := range reasons {
			named = named || strings.Contains(got, reason)
		}
		if !named || strings.Contains(got, "secret") {
			o.Errorf("%s ended with %q, want one of %q", name, got, reasons)
		}
	}
}

func (o *operation) createTable() *client.Table {
	table, err := o.direct.CreateTable(o.ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
	check(o.T, err)
	return table
}

// createUnlistedTable creates an open table that does not keep authentication from being enabled.
func (o *operation) createUnlistedTable() *client.Table {
	table := o.createTable()
	o.must(o.direct.Keyspace(o.keyspace+"/tables").Execute(o.ctx, kv.DeleteRange{Interval: kv.Key([]byte("t"))}))
	return table
}

func (o *operation) streamsEndWithTheirRights() {
	address, _ := o.gateway()
	table, conn := o.createUnlistedTable(), dial(o.T, address)
	writeSecret := func() { o.must(table.Execute(o.ctx, kv.Put{Key: []byte("k/card"), Value: []byte("secret")})) }
	o.must(o.direct.Execute(o.ctx, kv.Put{Key: []byte("k/leader")}))
	for i := range 3 {
		o.must(o.direct.Execute(o.ctx, kv.Put{Key: fmt.Append(nil, "large", i), Value: make([]byte, 1<<20)}))
	}
	anonymous := o.openStreams(address, "")
	tokens := prepare(o.T, conn)
	writeSecret()
	o.expectEnds(anonymous, "user name is empty", kv.CodeNoUser.Error())

	as := func(user string) context.Context {
		return metadata.AppendToOutgoingContext(o.ctx, "token", tokens[user])
	}
	rules := pb.NewAuthClient(conn)
	revoked := o.openStreams(address, tokens["reader"])
	o.must(rules.UserGrantRole(as("root"), &pb.AuthUserGrantRoleRequest{User: "writer", Role: "root"}))
	loggedIn := map[string]func() string{"keep-alive": revoked["keep-alive"], "table watch": o.watchOverHTTP(address, "&table=t", tokens["writer"])}
	delete(revoked, "keep-alive") // it needs no permission
	o.must(rules.UserRevokeRole(as("root"), &pb.AuthUserRevokeRoleRequest{Name: "reader", Role: "reads"}))
	o.expectEnds(revoked, "permission denied", kv.CodeDenied.Error())
	for _, user := range []string{"reader", "writer"} {
		o.must(rules.UserDelete(as("root"), &pb.AuthUserDeleteRequest{Name: user}))
	}
	writeSecret()
	o.expectEnds(loggedIn, "invalid auth token", kv.CodeNotLoggedIn.Error())

	o.must(rules.UserGrantRole(as("root"), &pb.AuthUserGrantRoleRequest{User: "other", Role: "root"}))
	waiting := o.waitForLock(as("other"), conn)
	slow, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10))
	check(o.T, err)
	defer func() { check(o.T, slow.Close()) }()
	snapshot, err := pb.NewMaintenanceClient(slow).Snapshot(as("other"), &pb.SnapshotRequest{})
	check(o.T, err)
	o.must(snapshot.Recv())
	o.must(rules.UserRevokeRole(as("root"), &pb.AuthUserRevokeRoleRequest{Name: "other", Role: "root"}))
	for err == nil {
		_, err = snapshot.Recv()
	}
	wantError(o.T, err, "permission denied")
	wantError(o.T, <-waiting, "permission denied")
}

// waitForLock queues a call behind the key k/leader.
func (o *operation) waitForLock(ctx context.Context, conn *grpc.ClientConn) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: k})
		ended <- err
	}()
	testcluster.Until(o, "the caller waits for the lock", func() bool {
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k/"), RangeEnd: []byte("k0")})
		check(o.T, err)
		return r.Count == 2
	})
	return ended
}

// exportsBesideCompaction changes the first and the last key together, and compacts at once.
func (o *operation) exportsBesideCompaction() {
	const items = 40
	for i := range items {
		o.must(o.direct.Execute(o.ctx, kv.Put{Key: fmt.Appendf(nil, "item/%02d", i), Value: []byte(strings.Repeat("v", 100<<10))}))
	}
	beat := func(n int) {
		value := fmt.Append(nil, n)
		_, revision, err := o.direct.Txn(o.ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("a"), Value: value}, kv.Put{Key: []byte("z"), Value: value}}})
		if err = errors.Join(err, o.direct.Compact(o.ctx, revision)); err != nil {
			o.Error(err)
		}
	}
	beat(0)
	beating, stop := context.WithCancel(o.ctx)
	var beats sync.WaitGroup
	defer beats.Wait()
	defer stop()
	beats.Go(func() {
		for n := 1; beating.Err() == nil; n++ {
			beat(n)
		}
	})

	lines := strings.Fields(commands(o, o.cli.dir).Output("dump", "--keyspace", o.keyspace))
	if len(lines) != items+2 || strings.Replace(lines[0], `"a"`, `"z"`, 1) != lines[items+1] {
		o.Errorf("the dump has %d lines, from %.40s to %.40s", len(lines), lines[0], lines[len(lines)-1])
	}
	file := filepath.Join(o.TempDir(), "db")
	o.Setenv("TMPDIR", filepath.Join(o.TempDir(), "missing"))
	address, _ := o.gateway()
	o.must(pb.NewMaintenanceClient(dial(o.T, address)).HashKV(o.ctx, &pb.HashKVRequest{}))
	snapshot, err := open(o.T, address).SnapshotWithVersion(o.ctx)
	check(o.T, err)
	data, err := io.ReadAll(snapshot.Snapshot)
	check(o.T, errors.Join(err, os.WriteFile(file, data, 0o600)))
	s, err := etcdmigrate.OpenSnapshot(file)
	check(o.T, err)
	mods := map[string]int64{}
	check(o.T, errors.Join(s.Events(func(e kv.Event) error { mods[string(e.KV.Key)] = e.KV.Mod; return nil }), s.Close()))
	if len(mods) != items+2 || mods["a"] != s.Revision || mods["z"] != s.Revision {
		o.Errorf("the snapshot at revision %d holds %v", s.Revision, mods)
	}
	o.cli.expect(o.T, "", 0, `{"key":"z"`, "dump", "--prefix", "z", "--keyspace", o.keyspace)
}

func (o *operation) leaderFailsOver() {
	addresses := []string{testport.Address(o.T), testport.Address(o.T), testport.Address(o.T)}
	pids := map[string]int{}
	for _, own := range addresses {
		flags := []string{"--listen", own, "--advertise", "http://" + own}
		for _, other := range addresses {
			flags = append(flags, "--advertise", "http://"+other)
		}
		_, pids[own] = o.gateway(flags...)
	}
	for range 2 {
		var leaders []string
		testcluster.Until(o, "one gateway leads", func() bool {
			leaders = nil
			named := map[uint64]bool{}
			for address := range pids {
				s, err := pb.NewMaintenanceClient(dial(o.T, address)).Status(o.ctx, &pb.StatusRequest{})
				check(o.T, err)
				if named[s.Leader] = true; s.Leader == s.Header.MemberId {
					leaders = append(leaders, address)
				}
			}
			return len(leaders) == 1 && len(named) == 1
		})
		check(o.T, syscall.Kill(pids[leaders[0]], syscall.SIGKILL))
		delete(pids, leaders[0])
	}
}

func (o *operation) listenAddresses() {
	dir, err := os.MkdirTemp("", "sock") // a socket's path is short
	check(o.T, err)
	o.Cleanup(func() { check(o.T, os.RemoveAll(dir)) })
	all, _ := o.gateway("--listen", "http://127.0.0.1:0,unix://"+dir+"/s", "--watch-progress-notify-interval", "100ms")
	addresses := strings.Split(all, ",")
	if len(addresses) != 3 {
		o.Fatalf("the gateway listens on %s", all)
	}
	for _, address := range addresses {
		o.must(open(o.T, address).Put(o.ctx, "a", address))
	}
	socket := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", dir+"/s")
	}}}
	r, err := socket.Get("http://etcd/v1/keys/a")
	check(o.T, err)
	if got := o.text(r); got != "200 "+addresses[2] {
		o.Errorf("over the socket: %s", got)
	}
	w, err := pb.NewWatchClient(dial(o.T, addresses[0])).Watch(o.ctx)
	check(o.T, err)
	check(o.T, w.Send(create(&pb.WatchCreateRequest{Key: k, ProgressNotify: true})))
	for range 20 { // at the default interval, o.ctx would end first
		o.must(w.Recv())
	}
}

// drains has a put in flight, whose body arrives only after the streams have seen the shutdown.
func (o *operation) drains() {
	address, pid := o.gateway()
	o.createTable()
	o.must(o.direct.Execute(o.ctx, kv.Put{Key: []byte("k/leader")}))
	waiting := o.waitForLock(o.ctx, dial(o.T, address))
	streams := o.openStreams(address, "")
	delete(streams, "watch") // it may first see the waiter's key go; the websocket stands in for it
	put, err := net.Dial("tcp", address)
	check(o.T, err)
	defer func() { check(o.T, put.Close()) }()
	const body = `{"key":"YQ=="}`
	o.must(fmt.Fprintf(put, "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(body)))
	replies := bufio.NewReader(put)
	o.must(http.ReadResponse(replies, nil))

	check(o.T, syscall.Kill(pid, syscall.SIGTERM))
	wantError(o.T, <-waiting, rpctypes.ErrStopped.Error())
	o.expectEnds(streams, rpctypes.ErrStopped.Error())
	o.must(io.WriteString(put, body))
	r, err := http.ReadResponse(replies, nil)
	check(o.T, err)
	if got := o.text(r); !strings.HasPrefix(got, "200") {
		o.Errorf("the put in flight: %s", got)
	}
}
