package node_test

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := cmp.Or(errs...); err != nil {
		t.Fatal(err)
	}
}

// startLogging returns a client of a node, and a function that reads that node's lines about costly operations.
func startLogging(t *testing.T) (*client.Client, func() string) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	noError(t, err)
	t.Cleanup(func() { noError(t, file.Close()) })
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{Log: slog.New(slog.NewTextHandler(file, nil))})
	return testcluster.Connect(t, cluster.Options).Keyspace("shop"), func() string {
		raw, err := os.ReadFile(file.Name())
		noError(t, err)
		return strings.Join(regexp.MustCompile(`msg="costly operation".*`).FindAllString(string(raw), -1), "\n")
	}
}

func TestScansAreLoggedAsCostly(t *testing.T) {
	testenv.FullTier(t)
	c, costly := startLogging(t)
	table, err := c.CreateTable(t.Context(), "orders", client.TableOptions{TableLayout: client.TableLayout{Shards: client.DefaultShards}})
	noError(t, err)
	var puts []kv.Put
	for i := range 20_000 {
		puts = append(puts, kv.Put{Key: fmt.Appendf(nil, "k\n%05d", i), Value: []byte("secret")})
	}
	noError(t, table.PutAll(t.Context(), puts)...)
	if lines := costly(); lines != "" {
		t.Fatalf("puts are logged:\n%s", lines)
	}
	// A page without a count is the cheapest step of a scan.
	_, _, err = table.Range(t.Context(), kv.Range{Interval: kv.Prefix([]byte("k\n")), NoCount: true})
	noError(t, err)
	want := regexp.MustCompile(fmt.Sprintf(`group=0 keyspace=shop table=orders client=\S+ client_key=%.16s operation=get key=k\\n range_end=k\\v cost=\d+ omitted_since_last=0`,
		c.ControlPlane().Key()))
	lines := costly()
	if !want.MatchString(lines) || strings.Contains(lines, "secret") {
		t.Errorf("these lines do not match %s:\n%s", want, lines)
	}
}

// A gateway has one client key for all its callers, so such lines would use up its rate and hide its scans.
func TestOrdinaryOperationsAreNotCostly(t *testing.T) {
	c, costly := startLogging(t)
	var batch kv.Txn
	for i := range 25 {
		batch.Then = append(batch.Then, kv.Put{Key: fmt.Append(nil, "pod", i), Value: make([]byte, 3<<10)})
	}
	update := func(size int) kv.Op {
		key := []byte("pod1")
		return kv.Txn{Compares: []kv.Compare{{Interval: kv.Key(key), Target: kv.TargetMod, Relation: kv.Greater}}, Then: []kv.Op{kv.Put{Key: key, Value: make([]byte, size), PrevKV: true}}}
	}
	get, list := kv.Range{Interval: kv.Key([]byte("pod1"))}, kv.Range{Interval: kv.Prefix([]byte("pod"))}
	for _, op := range []kv.Op{batch, batch, update(3 << 10), update(100 << 10), update(100 << 10), get, list} {
		_, err := c.Execute(t.Context(), op)
		noError(t, err)
	}
	if lines := costly(); lines != "" {
		t.Errorf("ordinary operations are logged:\n%s", lines)
	}
}

func TestCostlyOperationsAreLoggedAtALimitedRate(t *testing.T) {
	c, costly := startLogging(t)
	for hundred := range 3 {
		var puts kv.Txn
		for i := range 100 {
			puts.Then = append(puts.Then, kv.Put{Key: fmt.Append(nil, "k", 100*hundred+i)})
		}
		_, _, err := c.Txn(t.Context(), puts)
		noError(t, err)
	}
	began := time.Now()
	for range 50 {
		_, _, err := c.As("ann").Range(t.Context(), kv.Range{Interval: kv.Prefix([]byte("k"))})
		noError(t, err)
	}
	lines := costly()
	if n := strings.Count(lines, "user=ann operation=get key=k range_end=l"); n < 10 || n > 11+int(time.Since(began)/(10*time.Second)) || strings.Contains(lines, "table=") {
		t.Errorf("50 ranges cause:\n%s", lines)
	}
}

func TestLatencyIsReportedByGroup(t *testing.T) {
	g := testcluster.Genesis(1)
	g.Settings = map[string]string{"rebalance": "off"} // or the groups merge
	g.Groups = []files.GenesisGroup{
		{ID: 0, Nodes: []int{0}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{0}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	cluster := testcluster.Start(t, g, node.Options{})
	c := testcluster.Connect(t, cluster.Options)
	plane := c.ControlPlane()
	// The keyspace "b" is in group 0, and "a" in group 1.
	for used, keyspace := range []string{"b", "a"} {
		_, _, err := c.Keyspace(keyspace).Put(t.Context(), kv.Put{Key: []byte("k")})
		noError(t, err)
		answer, err := plane.Ask(t.Context(), plane.Reachable(t.Context())[0], 0, &control.GetLatency{})
		noError(t, err)
		for group := range 3 {
			if l := answer.(*control.Latency).InGroup(uint64(group)); (l.P99Micros > 0) != (group <= used) {
				t.Errorf("after puts in the groups up to %d, the latency is %+v", used, l)
			}
		}
	}
}
