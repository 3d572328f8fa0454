//go:build unix && scaleout

package recoverytest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// machineProgram is a program, and how to write to its machine and to read what is there.
type machineProgram struct {
	name, dir string
	write     func(ctx context.Context, x *client.Client, name string) error
	read      func(ctx context.Context, x *client.Client) (names []string, err error)
}

var services = []machineProgram{
	{"store", "cmd/tagma",
		func(ctx context.Context, x *client.Client, name string) error {
			_, _, err := x.Put(ctx, kv.Put{Key: []byte(name), Value: []byte(name)})
			return err
		},
		func(ctx context.Context, x *client.Client) (names []string, _ error) {
			reply, _, err := x.Range(ctx, kv.Range{Interval: kv.Prefix([]byte("w"))})
			for _, pair := range reply.KVs {
				names = append(names, string(pair.Value))
			}
			return names, err
		}},
	{"ledger", "examples/ledger",
		func(ctx context.Context, x *client.Client, name string) error {
			_, err := x.Do(ctx, []byte("pay bank "+name+" 1 "+name))
			return err
		},
		func(ctx context.Context, x *client.Client) (names []string, _ error) {
			balances, err := x.Do(ctx, []byte("balances w"))
			for line := range strings.Lines(string(balances)) {
				names = append(names, strings.TrimSuffix(line, " 1\n"))
			}
			return names, err
		}},
}

// kindsOfPairs returns one pair of nodes for each way in which losing two affects a new cluster.
func kindsOfPairs(t *testing.T, nodes int) map[string][]int {
	g, err := client.ReadGenesis(filepath.Join(initCluster(t, nodes).NodeDir(0), client.GenesisFile))
	if err != nil || len(g.Groups) < 2 {
		t.Fatalf("no cluster of several groups: %v", err)
	}
	kinds := map[string][]int{}
	for a := range nodes {
		for b := range a {
			inRoot, broken := 0, 0
			for _, group := range g.Groups {
				lost := len(slices.DeleteFunc(slices.Clone(group.Nodes), func(id int) bool { return id != a && id != b }))
				if group.ID == 0 {
					inRoot = lost
				} else if lost == 2 {
					broken++
				}
			}
			kinds[fmt.Sprintf("%d-of-group-0,%s-broken", inRoot, []string{"no-other", "one-other", "several-others"}[min(broken, 2)])] = []int{b, a}
		}
	}
	return kinds
}

func initCluster(t *testing.T, nodes int) *testcluster.Processes {
	return testcluster.NewCLI(t, testcluster.Tagma(t)).Init(filepath.Join(t.TempDir(), "c"), nodes, "--group-size", "4")
}

func TestEveryKindOfPair(t *testing.T) {
	slots := make(chan struct{}, 2) // more clusters at a time only starve each other
	for _, nodes := range []int{5, 8} {
		kinds := kindsOfPairs(t, nodes)
		for _, kind := range slices.Sorted(maps.Keys(kinds)) {
			for _, s := range services {
				t.Run(fmt.Sprintf("%d-nodes,%s,%s", nodes, kind, s.name), func(t *testing.T) {
					t.Parallel()
					slots <- struct{}{}
					t.Cleanup(func() { <-slots })
					c := &loss{T: t, service: s, Processes: initCluster(t, nodes), cli: testcluster.NewCLI(t, testcluster.Program(t, s.dir)), acknowledged: map[string][]string{}}
					c.run(nodes, kinds[kind])
				})
			}
		}
	}
}

// loss is one cluster of the matrix.
type loss struct {
	*testing.T
	*testcluster.Processes
	service machineProgram
	cli     testcluster.CLI

	mu           sync.Mutex
	acknowledged map[string][]string // by keyspace
}

func (c *loss) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *loss) start(id int) { c.StartCommand(id, c.cli.Command("start", c.NodeDir(id))) }

func (c *loss) run(nodes int, pair []int) {
	var left []int
	for id := range nodes {
		if c.start(id); !slices.Contains(pair, id) {
			left = append(left, id)
		}
	}
	conn := testcluster.Admin(c, client.Options{Dir: c.Dir, Timeout: patience})
	s, err := conn.Directory(c.Context())
	c.check(err)
	keyspaces := keyspacesOf(s)
	stopLoad := c.load(keyspaces)
	c.awaitWrites(keyspaces, 10)
	from := slices.IndexFunc(s.Groups, func(g *directory.Group) bool { return slices.Contains(g.Seats.Nodes, pair[0]) })
	moved := testcluster.NewCLI(c.T, testcluster.Tagma(c)).Run("keyspace", "move", keyspaces[from], strconv.Itoa((from+1)%len(s.Groups)), "--dir", c.Dir)
	c.Kill(pair...)
	c.Logf("nodes %v are lost after: %s", pair, strings.TrimSpace(moved.Text()))
	for _, id := range pair {
		c.check(os.RemoveAll(c.NodeDir(id)))
	}

	var plan struct{ State, Next string }
	c.check(json.Unmarshal([]byte(c.cli.Output("recover", "--dir", c.Dir, "-w", "json")), &plan))
	if strings.Contains(plan.Next, "--accept") {
		c.Fatalf("the plan gives up writes: %s", plan.Next)
	}
	switch plan.State {
	case "root_lost":
		c.Kill(left...)
		stopLoad()
		c.rebuildCluster(append(strings.Fields(plan.Next)[1:], "--spare-keys"), nodes)
	case "planned":
		c.repairGroups(strings.Fields(plan.Next)[1:])
		fallthrough
	default:
		c.awaitWrites(keyspaces, 2)
		stopLoad()
	}
	c.requireWrites(keyspaces, plan.State)
}

// keyspacesOf returns a keyspace of each group, in their order.
func keyspacesOf(s *directory.Snapshot) []string {
	names := make([]string, len(s.Groups))
	for i := 0; slices.Contains(names, ""); i++ {
		name := fmt.Sprint("keyspace-", i)
		names[s.Owner([]byte(name)).ID] = name
	}
	return names
}

// load has one caller write to each keyspace until stop.
func (c *loss) load(keyspaces []string) (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	x := testcluster.Connect(c, client.Options{Dir: c.Dir, Timeout: patience})
	var callers sync.WaitGroup
	for _, keyspace := range keyspaces {
		callers.Go(func() {
			for n, pace := 0, time.Tick(40*time.Millisecond); ctx.Err() == nil && n < 900; n++ { // one answer of the ledger has 1,000 accounts
				name := fmt.Sprint("w", n)
				if c.service.write(ctx, x.Keyspace(keyspace), name) == nil {
					c.mu.Lock()
					c.acknowledged[keyspace] = append(c.acknowledged[keyspace], name)
					c.mu.Unlock()
				}
				<-pace
			}
		})
	}
	stop = func() { cancel(); callers.Wait() }
	c.Cleanup(stop)
	return stop
}

// awaitWrites waits until each keyspace has acknowledged more writes, or most of its caller's.
func (c *loss) awaitWrites(keyspaces []string, more int) {
	count := func(keyspace string) int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.acknowledged[keyspace])
	}
	for _, keyspace := range keyspaces {
		want := min(count(keyspace)+more, 800)
		testcluster.Until(c, "writes to "+keyspace, func() bool { return count(keyspace) >= want })
	}
}

// interrupt kills a command line once a path matches, and returns that path. It returns "" if
// the command has succeeded first.
func (c *loss) interrupt(line []string, pattern string) string {
	p := c.cli.Start(line...)
	for poll := time.Tick(2 * time.Millisecond); !p.Exited(); <-poll {
		if found, _ := filepath.Glob(pattern); found != nil {
			c.Logf("killed at %s: %v", strings.TrimPrefix(found[0], filepath.Dir(c.Dir)), p.Stop(os.Kill))
			return found[0]
		}
	}
	if p.Stderr.String() != "" {
		c.Logf("%s", p.Stderr)
	}
	return ""
}

// repairGroups kills the command at each step, together with the node that has reached it.
func (c *loss) repairGroups(line []string) {
	for _, step := range []string{"groups/*/fence", "recovery/*/offered", "recovery/*/fetched", "recovery/*/built", "seeds/*"} {
		if found := c.interrupt(line, filepath.Join(c.Dir, "node-*", step)); found != "" {
			var id int
			_, err := fmt.Sscanf(strings.TrimPrefix(found, c.Dir), "/node-%d/", &id)
			c.check(err)
			c.Kill(id)
			c.start(id)
			c.awaitNode(id)
		}
	}
	c.cli.Expect(0, "", line...)
}

// awaitNode waits until a restarted node runs, as an operator would before the next command.
func (c *loss) awaitNode(id int) {
	testcluster.Until(c, "a node to run", func() bool {
		pid, err := testcluster.NodePID(c.NodeDir(id))
		return err == nil && pid == c.Node(id).Pid()
	})
}

func (c *loss) rebuildCluster(line []string, nodes int) {
	work, created := filepath.Join(filepath.Dir(c.Dir), ".tagma-work-*", "work"), c.Dir+"-recovered"
	for _, step := range []string{"0/groups", "node-1/groups"} { // while it copies the survivors, and while it writes the new nodes
		c.interrupt(line, filepath.Join(work, step))
	}
	if _, err := os.Stat(created); err != nil {
		c.cli.Expect(0, "every acknowledged write is in it", line...)
	}
	c.Processes = testcluster.Attach(c.T, created)
	for id := range nodes {
		c.start(id)
	}
}

func (c *loss) requireWrites(keyspaces []string, state string) {
	x, total := testcluster.Connect(c, client.Options{Dir: c.Dir, Timeout: patience}), 0
	for _, keyspace := range keyspaces {
		c.check(c.service.write(c.Context(), x.Keyspace(keyspace), "wlast"))
		names, err := c.service.read(c.Context(), x.Keyspace(keyspace))
		c.check(err)
		for _, name := range append(c.acknowledged[keyspace], "wlast") {
			if total++; !slices.Contains(names, name) {
				c.Errorf("keyspace %s lacks the acknowledged write %s", keyspace, name)
			}
		}
	}
	c.Logf("RESULT %s: all %d acknowledged writes in %d keyspaces were checked", state, total, len(keyspaces))
}
