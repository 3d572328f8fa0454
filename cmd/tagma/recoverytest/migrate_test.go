//go:build unix

package recoverytest

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/failpoint"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/node"
)

// oldCluster is a working directory in which "old" is a stopped cluster of an earlier release.
type oldCluster struct {
	*cluster
	stored map[string]string // the files of "old" as they were unpacked
}

func unpackOld(t *testing.T, f compat.Fixture) oldCluster {
	dir := filepath.Join(t.TempDir(), "old")
	c := &cluster{T: t, nodes: &testcluster.Cluster{Dir: dir}}
	c.check(os.Rename(compat.Unpack(t, f), dir))
	c.cli = c.program(testcluster.Tagma(t))
	g, err := client.ReadGenesis(c.path("old/node-0/genesis.json"))
	c.check(err)
	testport.TakeTurn(t, g.Nodes[0].Address) // the nodes keep their ports
	return oldCluster{c, c.describeFiles("old")}
}

// describeFiles returns the mode of everything below a directory, and the content and time of each file.
func (c *cluster) describeFiles(dir string) map[string]string {
	all := map[string]string{}
	c.check(filepath.Walk(c.path(dir), func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if all[path] = info.Mode().String(); !info.IsDir() {
			content, err := os.ReadFile(path)
			all[path] += fmt.Sprintf(" %x %v", sha256.Sum256(content), info.ModTime())
			return err
		}
		return nil
	}))
	return all
}

func (c oldCluster) requireUnchanged() {
	c.Helper()
	if now := c.describeFiles("old"); !maps.Equal(now, c.stored) {
		maps.DeleteFunc(now, func(path, text string) bool { return c.stored[path] == text })
		c.Fatalf("the input has changed; new or different: %v", now)
	}
}

// paste gives the migration that a text names to a shell, and returns its output.
func (c oldCluster) paste(text string) string {
	c.Helper()
	command := regexp.MustCompile("tagma migrate [^`\n]*").FindString(text)
	path := "PATH=" + filepath.Dir(testcluster.Tagma(c)) + ":" + os.Getenv("PATH")
	return c.program("sh").Env(path).Expect(0, "", "-c", command)
}

// requireServes starts a migrated cluster, and reads a key with the old client directory.
func (c oldCluster) requireServes(dir, keyspace, key, value string) {
	c.Helper()
	nodes := testcluster.Attach(c.T, c.path(dir))
	nodes.StartAll(testcluster.Tagma(c))
	c.exits(0, value, "get "+key+" --keyspace "+keyspace)
}

func TestNodeRefusesAnOldDirectoryUntouched(t *testing.T) {
	t.Parallel()
	c := unpackOld(t, compat.Demo)
	o := node.Options{Dir: c.path("old/node-1")}
	_, errStart := node.Start(o)
	for _, err := range []error{errStart, node.Join(t.Context(), o), node.Run(t.Context(), o)} {
		if !errors.Is(err, node.ErrOtherVersion) || !strings.Contains(err.Error(), "`tagma upgrade --yes`") {
			t.Errorf("got %v", err)
		}
	}
	c.exits(1, "has protocol version 1,", "start old/node-1 --identity old/node-1")
	advice := c.exits(1, "nothing was changed", "demo --dir old")
	c.requireUnchanged()
	c.paste(advice)
	c.requireUnchanged()
	if len(c.glob("old-migrated/node-*")) != 4 || len(c.glob("old-migrated/client")) != 1 {
		t.Errorf("the demo was migrated to %v", c.glob("old-migrated/*"))
	}

	c.check(os.Rename(c.path("old/node-1"), c.path("node"))) // as on a host of its own
	c.exits(1, "copy the other nodes' directories to this host", "start node")
}

// FORMAT is raised before an upgrade is in force, and so does not count.
func TestNodeRefusesAnUnfinishedUpgrade(t *testing.T) {
	t.Parallel()
	c := unpackOld(t, compat.Release8Upgrading)
	if format, err := files.ReadFormat(c.path("old/node-0")); err != nil || format.Requires.Version != protocol.OldestServed {
		t.Fatalf("the fixture has the format %+v: %v", format, err)
	}
	c.exits(1, "has protocol version 7,", "start old/node-0")
	c.requireUnchanged()
}

func TestUpgradedNodeStartsWithoutItsSavedDirectory(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := unpackOld(t, compat.Release8FoundedOld)
	for _, path := range c.glob("old/node-0/" + files.DirectoryFile + "*") {
		c.check(os.Remove(path))
	}
	testcluster.Attach(t, c.path("old")).StartAll(testcluster.Tagma(t))
	c.tagma("status --wait")
}

func TestNodeWithoutStateStopsInAnOldCluster(t *testing.T) {
	t.Parallel()
	for _, version := range []int{protocol.Oldest, protocol.OldestServed - 1} {
		c := createCluster(t, 1, func(g *client.Genesis) { g.Protocol = version })
		err := node.Run(t.Context(), node.Options{Dir: c.path("old/node-0")})
		if !errors.Is(err, node.ErrOtherVersion) || !strings.Contains(err.Error(), fmt.Sprint("runs protocol version ", version)) {
			t.Errorf("under protocol %d: %v", version, err)
		}
	}
}

func TestMigrationRefusesToLoseOrForkData(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := unpackOld(t, compat.Killed)
	const all = "migrate --from old/node-0 old/node-1 old/node-2 old/node-3 "
	c.exits(2, "--from is missing", "migrate old/node-0 --dir new")
	c.exits(2, "--dir is missing", all+"--yes --dir=")
	c.exits(2, "needs no signature", all+"--dir new --new-operator --propose p")
	c.exits(1, "exists and is not empty", all+"--dir old")
	c.exits(1, "may lack acknowledged writes of groups [0]", "migrate --from old/node-0 --dir new")
	c.exits(1, "add --new-operator", all+"--dir new --operator lost")
	if c.requireUnchanged(); len(c.glob("*")) != 1 {
		t.Errorf("the refusals have left %v", c.glob("*"))
	}

	running := createCluster(t, 1, func(*client.Genesis) {})
	running.start("old/node-0")
	running.check(running.increment(running.client("old"), "shop"))
	running.exits(1, "stop all nodes first", "migrate --from old/node-0 --dir new")
}

func TestMigrationReportsAndCanBeRepeated(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := unpackOld(t, compat.SingleNode)
	text := c.paste(c.exits(0, "dry run", "migrate --from old/node-0"))
	for _, want := range []string{"copying old/node-0 (1 of 1)", "replaying the logs of group 0", "node keys change", "tagma start old-migrated/node-0"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	const line = "migrate --from old/node-0 --dir old-migrated"
	created := c.describeFiles("old-migrated")
	var report struct {
		Made, Complete bool
		Protocol       int
		Previous       int `json:"previous_protocol"`
		Notes          []string
	}
	c.check(json.Unmarshal([]byte(c.cli.Output(strings.Fields(line+" -w json")...)), &report))
	if !report.Made || !report.Complete || report.Protocol != protocol.OldestServed || report.Previous != protocol.V4 ||
		!strings.Contains(fmt.Sprint(report.Notes), "already has the result") {
		t.Errorf("the repetition reports %+v", report)
	}
	c.exits(1, "exists and is not empty", line+" --node 127.0.0.1:1")
	c.exits(1, "exists and is not empty", line+" --bump-revision 5")
	if c.requireUnchanged(); !maps.Equal(c.describeFiles("old-migrated"), created) {
		t.Error("a repetition has changed the result")
	}
}

func TestDryRunWithoutOperatorsPrintsAMigrationThatWorks(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := unpackOld(t, compat.NoOperator1)
	if text := c.paste(c.exits(0, "dry run", "migrate --from old/node-0")); !strings.Contains(text, "the new operator's key") {
		t.Errorf("the migration prints\n%s", text)
	}
}

func TestNewOperatorReplacesSeveral(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(g *client.Genesis) { g.Operators, g.Threshold = make([]string, 3), 2 })
	c.check(c.increment(c.client("old"), "shop"))
	c.stop("old/node-0")
	c.exits(1, "add --new-operator", "migrate --from old/node-0 --dir new")
	c.tagma("migrate --from old/node-0 --dir new --new-operator --spare-keys")
	c.start("new/node-0")
	c.tagma("config set max-txn-ops 200 --dir new")
	c.requireCounter(c.client("new"), "shop", 1, 1)
	if head := c.follow("new")().Head; len(head.Operators) != 1 || head.Threshold != 1 {
		t.Errorf("the new cluster has %d operators, and the threshold %d", len(head.Operators), head.Threshold)
	}
}

// faultVariable makes the test binary migrate "old" to "new" with a fault, given as "kill STEP" or "full STEP".
const faultVariable = "RECOVERYTEST_MIGRATION_FAULT"

// migrateWithFault counts the stages and the steps in writing a file. At one of them it is killed, or
// its disk is full from then on. It prints what has happened, and exits.
func migrateWithFault(fault string) {
	kind, number, _ := strings.Cut(fault, " ")
	at, _ := strconv.ParseInt(number, 10, 64)
	var steps atomic.Int64
	failpoint.OnWrite = func(string) error {
		if steps.Add(1) < at {
			return nil
		} else if kind == "kill" {
			return syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
		return syscall.ENOSPC
	}
	_, err := node.Recover(nil, []string{"old/node-0"}, node.NewCluster{Dir: "new", Operator: "old/operator", Migrate: true,
		Progress: func(stage string) { _ = failpoint.OnWrite(stage) }})
	fmt.Println("ended with:", err)
	os.Exit(0)
}

// Each run starts among the leftovers of the one before, and gets one step further.
func TestMigrationCanBeRepeatedAfterAFaultAtAnyStep(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const line = "migrate --from old/node-0 --dir new"
	for kind, want := range map[string]string{"kill": "", "full": "free some space"} {
		t.Run(kind, func(t *testing.T) {
			c, step := unpackOld(t, compat.SingleNode), 1
			c.failsToWrite(line)
			for ; ; step++ {
				r := c.program(os.Args[0]).Env(fmt.Sprint(faultVariable, "=", kind, " ", step)).Run()
				if c.requireUnchanged(); r.Stdout == "ended with: <nil>\n" {
					break
				} else if !strings.Contains(r.Stdout, want) || want == "" && r.Text() != "" || len(c.glob("new")) > 0 {
					t.Fatalf("at step %d: %v; the result exists: %v", step, r, c.glob("new"))
				}
			}
			c.exits(0, "already has the result", line) // as after a kill that follows the last rename
			if left := c.glob(".tagma-work-*/work"); step < 10 || len(left) > 0 {
				t.Errorf("after %d steps, %v is left", step, left)
			}
			c.requireServes("new", "recent", "parity", "only the WAL has this value")
		})
	}
}

func TestMigrationKeepsEvidenceThatVerifies(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := unpackOld(t, compat.Accused)
	c.tagma("migrate --from old/node-0 old/node-1 old/node-2 old/node-3 --dir new")
	kept := c.glob("new/node-0/predecessors/*/evidence/*")
	if len(kept) == 0 || len(kept) != len(c.glob("old/node-0/evidence/*")) || len(c.glob("new/node-*/accusations/node-2")) < 2 {
		t.Fatalf("node 0 has kept %v, and the accusations are %v", kept, c.glob("new/node-*/accusations/*"))
	}
	c.cli.Expect(0, "replica 2 is faulty", append([]string{"evidence", "verify", "--dir", filepath.Dir(filepath.Dir(kept[0]))}, kept...)...)

	c.exits(0, "hello", "receipt verify old/receipt.json --dir new")
	c.tagma("migrate --from old/node-0 old/node-1 old/node-2 old/node-3 --dir copy --rehearsal")
	c.exits(4, "another genesis", "receipt verify old/receipt.json --genesis copy/operator/genesis.json") // a copy is no successor
	c.check(os.RemoveAll(c.path("new/operator/predecessors")))
	c.exits(4, "another genesis", "receipt verify old/receipt.json --dir new")
}

func TestMigrationCancelsADeleteFirstRestore(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := unpackOld(t, compat.UnfinishedKilled)
	c.exits(0, "run `tagma restore BACKUP --keyspace copy --dir new --yes --restore-access`", "migrate --from old/node-0 old/node-1 --dir new")
	testcluster.Attach(t, c.path("new")).StartAll(testcluster.Tagma(t))
	if text := c.exits(0, "", "get ! --from-key --keyspace copy"); text != "" {
		t.Errorf("the target has %q", text)
	}
}
