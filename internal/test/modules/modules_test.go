package modules

import (
	"io/fs"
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
	longTests = []string{"TestManual", "TestLeases", "TestBehindNginx", "TestProgressIsTold", "TestConnections", "TestCrowdOfHalfRequests", "TestKeepAliveOnce"}
	// overloadTests saturate the CPU or take gigabytes of memory, so they belong to the long tier.
	// TestUnreadAnswers is one of their kind, and stays in the full tier.
	overloadTests = []string{"TestResidentMemory", "TestGuesses", "TestNeighbours", "TestLongRanges", "TestHalfRequests", "TestHalfRequestsInJSON", "TestLongLists",
		"TestRecipesThroughRestarts"}
)

// TestClients has etcd's clients use a gateway, and compares it with an etcd server. It runs
// every test of gateway/clients that TestOverload does not.
func TestClients(t *testing.T) {
	testenv.FullTier(t)
	suite := buildClients(t)
	dependOnManual(t)
	forEach(slices.Concat(longTests, suite.others(t)), 4, func(name string) { suite.test(t, name) })
}

// TestDynamoDBModel compares a gateway with the model in AWS's SDK.
func TestDynamoDBModel(t *testing.T) {
	testenv.FullTier(t)
	clientSuite{dir: t.TempDir()}.run(t, "go", "test", "./dynamomodel")
}

// dependOnManual ties the cached result to the pages that TestManual reads in another process.
func dependOnManual(t *testing.T) {
	root := os.DirFS(testcluster.Source(t))
	for _, name := range []string{"README.md", "docs"} {
		if err := fs.WalkDir(root, name, func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
			t.Fatal(err)
		}
	}
}

// TestOverload runs the overload tests, one at a time.
func TestOverload(t *testing.T) {
	testenv.LongTier(t)
	suite := buildClients(t)
	for _, name := range overloadTests {
		suite.test(t, name)
	}
}

// clientSuite is the compiled tests of gateway/clients, and the programs that they start.
type clientSuite struct{ dir, binary string }

func buildClients(t *testing.T) clientSuite {
	root, dir := testcluster.Source(t), t.TempDir()
	s := clientSuite{dir, filepath.Join(dir, "clients.test")}
	s.run(t, "go", "test", "-c", "-ldflags=-w", "-o", s.binary, ".")
	if err := testenv.Build(root, dir, "./cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	if err := testenv.Build(clients, dir, "go.etcd.io/etcd/etcdctl/v3", "go.etcd.io/etcd/etcdutl/v3"); err != nil {
		t.Fatal(err)
	}
	return s
}

// others returns the tests that are in neither list.
func (s clientSuite) others(t *testing.T) []string {
	others := strings.Fields(s.run(t, s.binary, "-test.list", "^(Test|Fuzz|Example)"))
	for _, name := range slices.Concat(longTests, overloadTests) {
		i := slices.Index(others, name)
		if i < 0 {
			t.Fatalf("gateway/clients has no %s", name)
		}
		others = slices.Delete(others, i, i+1)
	}
	return others
}

// test runs one test as a subtest, in its own process; -v shows its CPU time.
func (s clientSuite) test(t *testing.T, name string) {
	t.Run(name, func(t *testing.T) { s.run(t, s.binary, "-test.timeout=18m", "-test.run=^"+name+"$") })
}

func (s clientSuite) run(t *testing.T, program string, args ...string) string {
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env = clients, append(os.Environ(), "TEST_BINARIES="+s.dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("%.1f s of CPU", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	return string(out)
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
