package recovercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/doctor"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// notebook counts operations, and returns the count and its note. The operation "note" stores the
// machine's own text as that note, so nodes with different texts diverge.
type notebook string

func (notebook) MachineName() string { return "notebook" }

func (n notebook) Execute(rows machine.Rows, call machine.Call) []byte {
	count, _ := rows.Get([]byte("count"))
	note, _ := rows.Get([]byte("note"))
	result := fmt.Appendf(nil, "%d %s", len(count)+1, note)
	rows.Set([]byte("count"), make([]byte, len(count)+1))
	if string(call.Op) == "note" {
		rows.Set([]byte("note"), []byte(n))
	}
	return result
}

// notebooks is a cluster of four real nodes in virtual time, with two groups. Its keyspace is in one of them.
type notebooks struct {
	*testcluster.Cluster
	t        *testing.T
	group    uint64
	keyspace string
	consent  bool // see node.Options.AcceptRollback

	mu  sync.Mutex
	log strings.Builder
}

func (c *notebooks) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(line)
}

func (c *notebooks) logged() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.String()
}

func (c *notebooks) options(program notebook) node.Options {
	return node.Options{Machine: program, Memory: 128 << 20, AcceptRollback: c.consent, Log: slog.New(slog.NewTextHandler(c, nil))}
}

func newNotebooks(t *testing.T, n *bubble.Network, group uint64) *notebooks {
	g, all := testcluster.Genesis(4), []int{0, 1, 2, 3}
	g.Settings = map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{{Nodes: all, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: all, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}}}
	c := &notebooks{t: t, group: group, keyspace: "book"}
	c.Cluster, _ = bubble.Create(t, n, g)
	c.Options.Timeout = 10 * time.Second
	for directory.Position([]byte(c.keyspace))/(directory.Space/2) != group {
		c.keyspace += "s"
	}
	return c
}

func (c *notebooks) start(programs ...notebook) {
	for id, program := range programs {
		c.Start(id, c.options(program))
	}
}

// do returns the result or the error of an operation.
func (c *notebooks) do(op string) string {
	result, err := testcluster.Connect(c.t, c.Options).Keyspace(c.keyspace).Do(c.t.Context(), []byte(op))
	if err != nil {
		return err.Error()
	}
	return string(result)
}

// split has two writes acknowledged, of which the second meets the programs' difference.
func (c *notebooks) split() {
	c.want(c.do("first"), "1 ")
	<-time.After(5 * time.Second) // in virtual time, so that state is stable by then
	c.want(c.do("note"), "2 ")
	<-time.After(5 * time.Second)
}

func (c *notebooks) want(text string, parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			c.t.Fatalf("%q is missing from:\n%s", part, text)
		}
	}
}

func (c *notebooks) examine() doctor.Facts {
	conn := testcluster.Admin(c.t, c.Options)
	s, _, err := conn.View(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return doctor.Collect(c.t.Context(), doctor.Source{Conn: conn, Directory: s, Timeout: 2 * time.Second})
}

// wantVerdict checks what a client, status and doctor say about a group whose states differ.
func (c *notebooks) wantVerdict() {
	c.t.Helper()
	c.want(c.do("refused"), "the replicas' states differ")
	facts := c.examine()
	if g := facts.Status.Groups[c.group]; g.State != health.GroupDiverged || len(facts.Status.Liars) > 0 || !facts.Status.Groups[1-c.group].Healthy {
		c.t.Fatalf("the status is %+v", facts.Status)
	}
	c.want(facts.Status.Groups[c.group].Advice, "not deterministic", "`tagma recover quorum --compare --from node-0 --from node-")
	c.want(fmt.Sprint(doctor.Diagnose(facts, doctor.DefaultLimits(), "")), "does not serve, because the replicas' states differ", "--compare")
}

// quorum returns all that `recover quorum` prints. DIR stands for the cluster's directory.
func (c *notebooks) quorum(flags string) string { return c.quorumUntil(c.t.Context(), flags) }

func (c *notebooks) quorumUntil(ctx context.Context, flags string) string {
	var text strings.Builder
	flags, asJSON := strings.CutSuffix(flags, " -w json")
	say := func(format string, args ...any) { text.WriteString(fmt.Sprintf(format, args...) + "\n") }
	cmd := Command(&Program{Name: "notebook", Machine: notebook("replayed"), JSON: func() bool { return asJSON }, Notice: say,
		Tell: func(value any, format string, args ...any) error {
			if asJSON {
				return json.NewEncoder(&text).Encode(value)
			}
			say(format, args...)
			return nil
		},
		TellCluster: func(string, *client.Genesis) error { return nil }, ClusterFlags: func(*cobra.Command, time.Duration) {}})
	cmd.SetArgs(strings.Fields("quorum " + strings.ReplaceAll(flags, "DIR", c.Dir)))
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	if err := cmd.ExecuteContext(ctx); err != nil {
		say("error: %v", err)
	}
	return strings.ReplaceAll(text.String(), c.Dir, "DIR")
}

func TestOperatorChoosesAmongStatesThatAllDiffer(t *testing.T) {
	testenv.FullTier(t)
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := newNotebooks(t, n, 1)
		c.start("zero", "one\x1b", "two", "three")
		c.split()
		c.wantVerdict()
		c.want(c.logged(), "level=ERROR", "the nodes run different programs, or the state machine is not deterministic")
		c.StopAll()

		const two, all = "--from DIR/node-0 --from DIR/node-1", "--from DIR/node-0 --from DIR/node-1 --from DIR/node-2 --from DIR/node-3"
		c.want(c.quorum("--compare "+two), "group 1 differs after slot", fmt.Sprintf(`keyspace %q, row "note"`, c.keyspace), `DIR/node-0: "zero"`, `DIR/node-1: "one\x1b"`)
		c.want(c.quorum("--compare "+two+" -w json"), `"values":[{"length":4,"offset":0,"bytes64":"emVybw=="}`)
		c.want(c.quorum("--compare "+all), "error: --compare needs two directories")
		c.want(c.quorum(all), "error: in group 1, the replicas' states differ", "--state-of")
		c.want(c.quorum(all+" --state-of 9"), "error: in group 1")
		c.want(c.quorum(all+" --state-of 2 --dir DIR-new --yes --spare-keys"), "continues from that of node 2", "is LOST")
		for id := range 4 {
			c.StartDir(filepath.Join(c.Dir+"-new", fmt.Sprint("node-", id)), c.options("fixed"))
		}
		c.Options = client.Options{Dir: c.Dir + "-new"}
		c.want(c.do("next"), "3 two")
	})
}

func TestRollbackEndsTwoAgainstTwo(t *testing.T) {
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := newNotebooks(t, n, 0)
		c.start("old", "new", "old", "new")
		c.split()
		c.StopAll()
		c.start("old", "new", "old", "new")
		<-time.After(10 * time.Second)
		c.wantVerdict()

		c.StopAll()
		c.start("old", "old", "old", "old") // the notebook has no versions that could jump
		<-time.After(10 * time.Second)
		c.wantVerdict()
		g := c.examine().Status.Groups[0]
		c.want(g.Replicas[0].Reason+g.Advice, "a restart needs --accept-rollback", "may be lost", "recover quorum --state-of")

		c.StopAll()
		c.consent = true
		c.start("old", "old", "old", "old")
		c.want(c.do("next"), "3 old")
		c.want(c.logged(), "the group serves; the last acknowledged writes may be lost")
		if status := c.examine().Status; !status.Healthy || len(status.Liars) > 0 {
			t.Fatalf("the status is %+v", status)
		}
		c.StopAll()
		const two = "--from DIR/node-0 --from DIR/node-1"
		c.want(c.quorum("--compare "+two), "the same rows in groups [0 1]")
		c.want(c.quorum(two+" --state-of 0"), "error: these directories show no group whose states differ")
	})
}

func TestSingleNewProgramNamesTheCause(t *testing.T) {
	testenv.FullTier(t)
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := newNotebooks(t, n, 0)
		c.start("old", "old", "old")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		o, stopped := c.options("new"), make(chan error)
		o.Dir = c.NodeDir(3)
		go func() { stopped <- node.Run(ctx, o) }()
		c.split()
		c.want(fmt.Sprint(<-stopped), "it runs another program than the others", "start it with the others' program")
		c.want(c.do("next"), "3 old")
	})
}

// The nodes lose power before they have compared their roots, and no program computes those again.
func TestChosenStateNeedNotRepeatItsOwnRoots(t *testing.T) {
	testenv.FullTier(t)
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := newNotebooks(t, n, 0)
		c.start("zero", "one", "two", "three")
		c.want(c.do("first"), "1 ")
		c.want(c.do("note"), "2 ")
		c.Stop(2, 3)
		<-time.After(5 * time.Second)
		err := os.CopyFS(c.Dir+"-crashed", os.DirFS(c.Dir))
		for _, dir := range []string{"node-0", "node-1"} {
			err = errors.Join(err, os.Chmod(filepath.Join(c.Dir+"-crashed", dir, client.KeyFile), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		c.StopAll()
		const two = "--from DIR-crashed/node-0 --from DIR-crashed/node-1"
		c.want(c.quorum(two), "error: wrong state machine", "not deterministic")
		c.want(c.quorum(two+" --state-of 1"), "continues from that of node 1", "is LOST", "--state-of 1 --operator")
	})
}

func TestLongValuesAreShownWhereTheyDiffer(t *testing.T) {
	same := strings.Repeat("a", 1000)
	e := entryOf(node.Difference{Key: []byte(same), Values: [2][]byte{[]byte(same + "b" + same), []byte(same)}})
	if first := e.Values[0].String(); !strings.Contains(first, "aba") || len(first) > 2*shownBytes || len(e.Key.Bytes) != shownBytes || e.Values[1].Length != len(same) {
		t.Errorf("the values are shown as %v", e.Values)
	}
}
