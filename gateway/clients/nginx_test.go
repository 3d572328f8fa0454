package clients

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

const proxyName = "kv.example.com"

// proxied is two gateways behind nginx, as in the manual.
type proxied struct {
	*testing.T
	ctx       context.Context
	cli       testcluster.CLI
	address   string
	upstreams [2]string
	gateways  [2]*testcluster.Process
	etcd      *clientv3.Client
	web       *http.Client
}

// TestBehindNginx runs deploy/nginx/tagma.conf, with only its addresses and file names replaced.
func TestBehindNginx(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	p := &proxied{T: t, ctx: ctx, cli: commands(t, dir), address: testport.Address(t)}
	for i := range p.gateways {
		p.upstreams[i] = testport.Address(t)
		p.startGateway(i)
	}
	p.startNginx()
	if _, err := p.call("other.example.com", "GET /health", ""); err == nil || !strings.Contains(err.Error(), "--host-whitelist") {
		t.Errorf("a host that is not listed: %v", err)
	}
	p.checkEventsPassAtOnce()
	p.checkLargeValue()
	p.checkManyStreams()
	p.checkRollingRestart()
	p.checkNoWriteIsRepeated()
}

func (p *proxied) startGateway(i int) {
	p.gateways[i] = p.cli.Start("gateway", "--listen", p.upstreams[i], "--host-whitelist", proxyName, "--advertise", "https://"+p.address)
	p.gateways[i].Stderr.Find("serving")
}

func (p *proxied) startNginx() {
	nginx, err := exec.LookPath("nginx")
	if err != nil {
		nginx, err = exec.LookPath("/usr/sbin/nginx")
	}
	if err != nil {
		p.Fatalf("%v; install Debian's package nginx-light", err)
	}
	cert, dir := testcluster.NewCertificate(p), p.TempDir()
	recipe, err := os.ReadFile("../../deploy/nginx/tagma.conf")
	check(p, err)
	site := string(recipe)
	for given, own := range map[string]string{"listen 2379": "listen " + p.address, "server 127.0.0.1:12379": "server  " + p.upstreams[0], "server 127.0.0.1:22379": "server  " + p.upstreams[1],
		"/etc/tagma/proxy.pem": cert.File, "/etc/tagma/proxy.key": cert.KeyFile, "/etc/tagma/clients-ca.pem": cert.File} {
		if strings.Count(site, given) != 1 {
			p.Fatalf("the recipe must have %q once", given)
		}
		site = strings.Replace(site, given, own, 1)
	}
	conf := "daemon off; master_process off; pid pid; error_log stderr; events {}\nhttp { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		conf += kind + "_temp_path " + kind + ";\n"
	}
	check(p, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(conf+site+"}\n"), 0o600))
	p.Cleanup(testcluster.Background(p, exec.Command(nginx, "-e", "stderr", "-p", dir, "-c", "nginx.conf")).Kill)
	p.web = cert.Client(cert.Pair)
	testcluster.Await(p, func() error { return p.do("GET /readyz", "") })
	for _, temporary := range []string{"client_body", "proxy"} { // the recipe must work without them
		check(p, errors.Join(os.Remove(filepath.Join(dir, temporary)), os.WriteFile(filepath.Join(dir, temporary), nil, 0o600)))
	}
	secure := &tls.Config{RootCAs: p.web.Transport.(*http.Transport).TLSClientConfig.RootCAs, Certificates: []tls.Certificate{cert.Pair}}
	p.etcd, err = clientv3.New(clientv3.Config{Endpoints: []string{"https://" + p.address}, TLS: secure, DialTimeout: time.Minute})
	check(p, err)
	p.Cleanup(func() { _ = p.etcd.Close() }) // it reports its own cancellation
}

func (p *proxied) call(host, request, body string) (io.ReadCloser, error) {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(p.ctx, method, "https://"+p.address+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Host = host
	answer, err := p.web.Do(r)
	if err != nil {
		return nil, err
	} else if answer.StatusCode != http.StatusOK {
		text, err := io.ReadAll(answer.Body)
		return nil, errors.Join(fmt.Errorf("%s: %s %s", request, answer.Status, text), err, answer.Body.Close())
	}
	return answer.Body, nil
}

func (p *proxied) do(request, body string) error {
	answer, err := p.call(proxyName, request, body)
	if err != nil {
		return err
	}
	return answer.Close()
}

func (p *proxied) checkEventsPassAtOnce() {
	p.cli.Output("table", "create", "t")
	for _, x := range []struct{ watch, body, table, want string }{
		{"GET /v1/watch?prefix=e", "", "", `"key":"e"`},
		{"GET /v1/watch?prefix=e&table=t", "", "?table=t", `"key":"e"`},
		{"POST /v3/watch", `{"create_request":{"key":"ZQ=="}}`, "", `"key":"ZQ=="`},
	} {
		stream, err := p.call(proxyName, x.watch, x.body)
		check(p, err)
		lines := bufio.NewReader(stream)
		for range 5 {
			check(p, p.do("PUT /v1/keys/e"+x.table, "v"))
			for line := ""; !strings.Contains(line, x.want); {
				line, err = lines.ReadString('\n')
				check(p, err)
			}
		}
		check(p, stream.Close())
	}
}

func (p *proxied) checkLargeValue() {
	value := heavyValue(0, 1<<20)
	check(p, p.do("PUT /v1/keys/large", value))
	answer, err := p.call(proxyName, "GET /v1/keys/large", "")
	check(p, err)
	got, err := io.ReadAll(answer)
	if check(p, errors.Join(err, answer.Close())); string(got) != value {
		p.Errorf("the value has changed, and has %d bytes", len(got))
	}
}

func (p *proxied) checkManyStreams() {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	for range 150 {
		stream, err := pb.NewWatchClient(p.etcd.ActiveConnection()).Watch(ctx)
		check(p, err)
		check(p, stream.SendMsg(watchOf(&pb.WatchCreateRequest{Key: []byte("quiet")})))
		_, err = stream.Recv()
		check(p, err)
	}
}

// writers put a key as its own value, each in another way.
func (p *proxied) writers() []func(key string) error {
	return []func(string) error{
		func(key string) error {
			_, err := p.etcd.Put(p.ctx, key, key)
			return err
		},
		func(key string) error { return p.do("PUT /v1/keys/"+key, key) },
		func(key string) error {
			return p.do("POST /v1/txn", fmt.Sprintf(`{"then":[{"key":%q,"value":%[1]q}]}`, key))
		},
	}
}

// restart returns once nginx sends calls to the new process. Writes go on while it is down.
func (p *proxied) restart(i int, writes *atomic.Int64) {
	check(p, p.gateways[i].Stop(syscall.SIGTERM))
	before := writes.Load()
	testcluster.Until(p, "writes go on", func() bool { return writes.Load() > before+10 })
	p.startGateway(i)
	testcluster.Until(p, "nginx uses the gateway again", func() bool {
		answer, err := http.Get("http://" + p.upstreams[i] + "/metrics")
		check(p, err)
		text, err := io.ReadAll(answer.Body)
		check(p, errors.Join(err, answer.Body.Close()))
		_, rest, _ := strings.Cut(string(text), `grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`)
		var puts int
		_, err = fmt.Sscan(rest, &puts)
		check(p, err)
		return puts > 1
	})
}

func (p *proxied) checkRollingRestart() {
	lease, err := p.etcd.Grant(p.ctx, 15)
	check(p, err)
	renewing, stopRenewing := context.WithCancel(p.ctx)
	defer stopRenewing()
	renewals, err := p.etcd.KeepAlive(renewing, lease.ID)
	check(p, err)
	events := p.etcd.Watch(renewing, "w/", clientv3.WithPrefix(), clientv3.WithRev(lease.Revision+1))

	var acknowledged sync.Map
	var writes, failures atomic.Int64
	var writing sync.WaitGroup
	defer writing.Wait()
	running, stop := context.WithCancel(p.ctx)
	defer stop()
	for w, write := range p.writers() {
		writing.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); running.Err() == nil; <-pace {
				key := fmt.Sprint("w/", w, "/", writes.Add(1))
				if err := write(key); err != nil {
					p.Logf("failure %d: %v", failures.Add(1), err)
				} else {
					acknowledged.Store(key, true)
				}
			}
		})
	}
	for i := range p.gateways {
		p.restart(i, &writes)
	}
	stop()
	writing.Wait()
	// The kernel resets a connection that is waiting to be accepted just when the listener closes.
	p.Logf("%d of %d writes have failed", failures.Load(), writes.Load())
	if int(failures.Load()) > len(p.gateways)*len(p.writers()) {
		p.Error("more writes have failed than can be connecting when the gateways stop")
	}
	p.checkHistory(events, lease.Revision, &acknowledged)
	for range len(renewals) + 1 { // the last is new
		if r := <-renewals; r == nil {
			p.Fatal("the lease is not kept alive")
		}
	}
}

// checkHistory requires each revision once, each key written once, and every acknowledged write.
func (p *proxied) checkHistory(events clientv3.WatchChan, revision int64, acknowledged *sync.Map) {
	last, err := p.etcd.Put(p.ctx, "w/last", "w/last")
	check(p, err)
	for revision < last.Header.Revision {
		r := <-events
		if len(r.Events) == 0 {
			p.Fatalf("the watch has ended: %v", r.Err())
		}
		for _, e := range r.Events {
			revision++
			if e.Kv.ModRevision != revision || e.Kv.Version != 1 || string(e.Kv.Key) != string(e.Kv.Value) {
				p.Fatalf("got %v, want the first write of a key at revision %d", e.Kv, revision)
			}
			acknowledged.Delete(string(e.Kv.Key))
		}
	}
	for key := range acknowledged.Range {
		p.Errorf("the write of %s is lost", key)
	}
}

// checkNoWriteIsRepeated replaces a gateway with one that receives a request and dies. If the
// write succeeds nevertheless, nginx has also sent it to the other gateway.
func (p *proxied) checkNoWriteIsRepeated() {
	check(p, p.gateways[0].Stop(syscall.SIGTERM))
	writers := append(p.writers(), func(key string) error { return p.do("DELETE /v1/keys/"+key, "") })
	for _, write := range writers { // one of these meets the closed port
		check(p, errors.Join(write("a"), write("a")))
	}
	l, err := net.Listen("tcp", p.upstreams[0])
	check(p, err)
	defer func() { check(p, l.Close()) }()
	var received atomic.Bool
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = c.Read(make([]byte, 4096)) // only that nginx has begun to send matters
			received.Store(true)
			_ = c.Close()
		}
	}()
	for i, write := range writers {
		testcluster.Until(p, "the dying gateway gets a write", func() bool {
			err = write("a")
			return received.Swap(false)
		})
		if err == nil {
			p.Errorf("nginx has repeated the request of writer %d", i)
		}
	}
}
