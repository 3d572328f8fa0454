package modules

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const clients = "../../../gateway/clients"

var (
	// longTests mostly wait for timers. They start first, so that none is left to run alone.
	longTests = []string{"TestManual", "TestLeases", "TestBehindNginx", "TestRecipesThroughRestarts", "TestProgressIsTold", "TestConnections", "TestCrowdOfHalfRequests", "TestKeepAliveOnce"}
	// overloadTests saturate the CPU or take gigabytes of memory, so they run one at a time.
	overloadTests = []string{"TestResidentMemory", "TestGuesses", "TestNeighbours", "TestLongRanges", "TestUnreadAnswers", "TestHalfRequests", "TestHalfRequestsInJSON", "TestLongLists"}
)

// TestClients has etcd's clients use a gateway, and compares it with an etcd server. Each
// test runs in its own process; -v shows its CPU time.
func TestClients(t *testing.T) {
	testenv.FullTier(t)
	root := testcluster.Source(t)
	bin := t.TempDir()
	binary := filepath.Join(bin, "clients.test")
	run := func(t *testing.T, program string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = clients, append(os.Environ(), "TEST_BINARIES="+bin)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		t.Logf("%.1f s of CPU", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
		return string(out)
	}
	run(t, "go", "test", "-c", "-ldflags=-w", "-o", binary, ".")
	if err := testenv.Build(root, bin, "./cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	if err := testenv.Build(clients, bin, "go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3"); err != nil {
		t.Fatal(err)
	}
	others := strings.Fields(run(t, binary, "-test.list", "^(Test|Fuzz|Example)"))
	for _, name := range slices.Concat(longTests, overloadTests) {
		i := slices.Index(others, name)
		if i < 0 {
			t.Fatalf("gateway/clients has no %s", name)
		}
		others = slices.Delete(others, i, i+1)
	}
	test := func(name string) {
		t.Run(name, func(t *testing.T) { run(t, binary, "-test.timeout=15m", "-test.run=^"+name+"$") })
	}
	var running sync.WaitGroup
	running.Go(func() { forEach(overloadTests, 1, test) })
	forEach(slices.Concat(longTests, others), 4, test)
	running.Wait()
}

// forEach starts do for each name in order, at most limit at a time, and waits for all.
func forEach(names []string, limit int, do func(name string)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, limit)
	for _, name := range names {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			do(name)
		})
	}
	running.Wait()
}
