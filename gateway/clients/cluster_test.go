package clients

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// binary is the tagma that is tried.
var binary string

func TestMain(m *testing.M) {
	if dir := os.Getenv("TEST_BINARIES"); dir != "" { // built once by internal/test/modules
		binary = filepath.Join(dir, "tagma")
		os.Exit(m.Run())
	}
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "tagma-clients-")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		binary = filepath.Join(dir, "tagma")
		if err := testenv.Build("../..", binary, "./cmd/tagma"); err != nil {
			panic(err)
		}
		return m.Run()
	}())
}

// etcdTool returns the path of etcdctl or etcdutl, and builds it next to tagma if it is missing.
func etcdTool(t *testing.T, name string) string {
	path := filepath.Join(filepath.Dir(binary), name)
	if _, err := os.Stat(path); err != nil {
		check(t, testenv.Build(".", path, "go.etcd.io/etcd/"+name+"/v3"))
	}
	return path
}

// startTagma runs a demo and returns the address of its gateway. TROUBLE has all tests that
// want nothing special try it with a lying replica ("liar"), or while one replica at a time
// is killed and started again every five seconds ("kills").
func startTagma(t testing.TB, flags ...string) string {
	switch trouble := os.Getenv("TROUBLE"); {
	case len(flags) == 0 && trouble == "liar":
		flags = liar
	case len(flags) == 0 && trouble == "kills":
		address, _ := startRestarting(t)
		return address
	}
	return startTagmaIn(t, filepath.Join(t.TempDir(), "demo"), flags...)
}

// startForBulkWork is startTagma for tests whose requests need seconds of CPU time. On a busy
// machine they would exceed the gateway's default timeout.
func startForBulkWork(t testing.TB) string {
	if os.Getenv("TROUBLE") != "" {
		return startTagma(t)
	}
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	address, _ := startGateway(t, dir, "--timeout", "5m")
	return address
}

// liar is the flags of a demo in which replica 2 tells clients lies.
var liar = []string{"--byzantine", "2=lie"}

func startTagmaIn(t testing.TB, dir string, flags ...string) string {
	return testcluster.NewCLI(t, binary).Demo(dir, flags...).Gateway
}

// commands runs the binary against the cluster in dir.
func commands(t testing.TB, dir string) testcluster.CLI {
	return testcluster.NewCLI(t, binary, "TAGMA_DIR="+dir, "TAGMA_TIMEOUT=1m")
}

// nodePID is the process of a demo's node.
func nodePID(t testing.TB, dir string, id int) int {
	pid, err := testcluster.NodePID(launch.NodeDir(dir, id))
	check(t, err)
	return pid
}

// startEtcd runs an etcd server in this process and returns its address.
func startEtcd(t *testing.T) string { return startEtcdIn(t, t.TempDir()) }

func startEtcdIn(t *testing.T, dir string) string { return startEtcdAt(t, dir, "127.0.0.1:0") }

// startEtcdAt is for an etcd that has to know its port: it calls itself for who speaks JSON.
func startEtcdAt(t *testing.T, dir, address string) string {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.LogLevel, cfg.LogOutputs = dir, "fatal", []string{"stderr"} // with that it ends this process
	any := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.ListenClientUrls, cfg.ListenPeerUrls = []url.URL{{Scheme: "http", Host: address}}, any
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	select {
	case <-e.Server.ReadyNotify():
	case <-time.After(time.Minute):
		t.Fatal("etcd does not start")
	}
	return e.Clients[0].Addr().String()
}

func dial(t *testing.T, address string) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}
