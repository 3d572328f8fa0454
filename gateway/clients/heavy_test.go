package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// heavyPercent is the size of the TestHeavy tests in percent of the full size. `make heavy-etcd`
// sets it. Without it they run at a small size, and only against etcd and a cluster with a liar.
var heavyPercent, _ = strconv.Atoi(os.Getenv("HEAVY"))

// heavySize chooses between the size for `go test` and that for `make heavy-etcd`.
func heavySize(small, full int) int {
	if heavyPercent == 0 {
		return small
	}
	return max(small, full*heavyPercent/100)
}

// heavySetup configures both kinds of server alike.
type heavySetup struct {
	etcd func(*embed.Config) // may be nil
	demo []string            // flags of `tagma demo`
}

// heavyServer is an etcd or a Tagma demo, with a client.
type heavyServer struct {
	*clientv3.Client
	name    string // "etcd", "tagma" or "liar"
	address string
	dir     string
}

// runHeavy runs a scenario against each server in turn. Under `make heavy-etcd`, which needs
// an otherwise idle machine, the fault-free cluster must not change its view.
func runHeavy(t *testing.T, setup heavySetup, scenario func(*testing.T, *heavyServer)) {
	t.Run("etcd", func(t *testing.T) { scenario(t, setup.start(t, "etcd")) })
	if heavyPercent > 0 {
		t.Run("tagma", func(t *testing.T) {
			s := setup.start(t, "tagma")
			before := s.view(t)
			scenario(t, s)
			s.logDelays(t)
			if after := s.view(t); after != before {
				t.Errorf("the view changed from %d to %d without a fault", before, after)
			}
		})
	}
	t.Run("liar", func(t *testing.T) { scenario(t, setup.start(t, "liar")) })
}

// logDelays shows the nodes' slow syncs, and why they left a view.
func (s *heavyServer) logDelays(t *testing.T) {
	for id := range 4 {
		text, err := os.ReadFile(filepath.Join(s.dir, fmt.Sprint("node-", id), "log.txt"))
		check(t, err)
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, "slow WAL sync") || strings.Contains(line, "msg=left") {
				t.Logf("node %d: %s", id, strings.TrimSpace(line))
			}
		}
	}
}

func (setup heavySetup) start(t *testing.T, name string) *heavyServer {
	s := &heavyServer{name: name, dir: filepath.Join(t.TempDir(), name)}
	switch name {
	case "etcd":
		s.address = setup.startEtcd(t, s.dir)
	case "liar":
		s.address = startTagmaIn(t, s.dir, slices.Concat(setup.demo, liar)...)
	default:
		s.address = startTagmaIn(t, s.dir, setup.demo...)
	}
	if name != "etcd" && heavyPercent == 0 { // other tests compete for the CPU
		s.address, _ = startGateway(t, s.dir, "--timeout", "1m")
	}
	s.Client = s.connect(t)
	return s
}

func (setup heavySetup) startEtcd(t *testing.T, dir string) string {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.LogLevel, cfg.LogOutputs = dir, "fatal", []string{"stderr"}
	cfg.ListenClientUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.ListenPeerUrls = cfg.ListenClientUrls
	if setup.etcd != nil {
		setup.etcd(cfg)
	}
	e, err := embed.StartEtcd(cfg)
	check(t, err)
	t.Cleanup(e.Close)
	select {
	case <-e.Server.ReadyNotify():
	case <-time.After(time.Minute):
		t.Fatal("etcd does not start")
	}
	return e.Clients[0].Addr().String()
}

// connect opens another connection.
func (s *heavyServer) connect(t *testing.T) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{s.address}, DialTimeout: time.Minute, MaxCallSendMsgSize: 16 << 20})
	check(t, err)
	t.Cleanup(func() { _ = c.Close() }) // it reports its own cancellation
	return c
}

func (s *heavyServer) view(t *testing.T) uint64 {
	status := testcluster.NewCLI(t, binary).Run("status", "--dir", s.dir, "-w", "json")
	var report struct{ Groups []struct{ View uint64 } }
	if json.Unmarshal([]byte(status.Stdout), &report) != nil || len(report.Groups) == 0 {
		t.Fatal(status)
	}
	return report.Groups[0].View
}

// measure logs how long work takes, and the longest put of the key "unrelated" meanwhile.
func (s *heavyServer) measure(t *testing.T, what string, work func()) {
	t.Helper()
	c := s.connect(t)
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var longest time.Duration
	ended := make(chan error, 1)
	go func() {
		var err error
		for pace := time.Tick(20 * time.Millisecond); err == nil && running.Err() == nil; <-pace {
			began := time.Now()
			_, err = c.Put(t.Context(), "unrelated", "v")
			longest = max(longest, time.Since(began))
		}
		ended <- err
	}()
	began := time.Now()
	work()
	took := time.Since(began)
	stop()
	check(t, <-ended)
	t.Logf("%-5s %s: %.2f s, longest unrelated put %d ms", s.name, what, took.Seconds(), longest.Milliseconds())
}

func heavyKey(prefix string, i int) string { return fmt.Sprintf("%s%07d", prefix, i) }

// heavyValue is a value of size bytes that depends on i.
func heavyValue(i, size int) string { return strings.Repeat(fmt.Sprintf("%07d,", i), size/8+1)[:size] }

// fill puts count keys, and returns the last revision.
func (s *heavyServer) fill(t *testing.T, prefix string, count, size int, options ...clientv3.OpOption) (revision int64) {
	t.Helper()
	for i := 0; i < count; {
		var puts []clientv3.Op
		for ; i < count && len(puts) < 128 && len(puts)*size < 512<<10; i++ {
			puts = append(puts, clientv3.OpPut(heavyKey(prefix, i), heavyValue(i, size), options...))
		}
		r, err := s.Txn(t.Context()).Then(puts...).Commit()
		check(t, err)
		revision = r.Header.Revision
	}
	return revision
}
