package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
)

// TestEveryCommandIsReadOnlyOrHasAFaultCase makes the author of a new command choose.
func TestEveryCommandIsReadOnlyOrHasAFaultCase(t *testing.T) {
	root, tested := (&app{}).root(), map[string]bool{}
	for _, suite := range faultSuites {
		for _, c := range suite.cases {
			cmd, _, err := root.Find(strings.Fields(c.line))
			if err != nil {
				t.Fatal(err)
			}
			tested[strings.TrimPrefix(cmd.CommandPath(), "tagma ")] = true
		}
	}
	commands, exempt := leaves(root), slices.Concat(readOnlyCommands, serverCommands)
	for name := range commands {
		if tested[name] == slices.Contains(exempt, name) {
			t.Errorf("tagma %s must be in exactly one of faultSuites, readOnlyCommands and serverCommands", name)
		}
	}
	for _, name := range exempt {
		if commands[name] == nil {
			t.Errorf("there is no command tagma %s", name)
		}
	}
}

func TestExitCode1MeansNoChange(t *testing.T) { runFaultSuites(t, true) }

func TestExitCode1MeansNoChangeInOtherCommands(t *testing.T) {
	testenv.FullTier(t)
	runFaultSuites(t, false)
}

// runFaultSuites runs the suites all at once, because they mostly wait.
func runFaultSuites(t *testing.T, quick bool) {
	var running sync.WaitGroup
	for _, suite := range faultSuites {
		if suite.quick == quick {
			running.Go(func() { t.Run(suite.name, suite.run) })
		}
	}
	running.Wait()
}

// faultSuite is cases that run one after another on one cluster.
type faultSuite struct {
	name    string
	quick   bool
	long    bool // only the long tier runs it
	start   func(*testing.T) *testcluster.Cluster
	fresh   bool // the changes cannot be repeated, so each needs a new cluster
	offline bool // the cluster stops after the setup
	setup   string
	cases   []faultCase
}

// faultCase is a command line that changes something. Command lines may use these variables:
//
//	$N  a new name        $T  a new directory      $A  a new address
//	$C  the cluster's directory, $D the flags for it, and $K those for keyspace $N as well
//	$ID the first match of id in the output of the setup
//	$W  the time of the setup's line "mark", which is after the writes before it, and before those after it
type faultCase struct {
	line      string
	setup     string // command lines, separated by semicolons
	id        string
	stdin     string
	holds     bool // it holds a lease until Ctrl-C, and then leaves only history
	locks     bool // its locks may take space for a moment after an abort
	logsIn    bool // it may leave an unused challenge, so the login itself is tested in place of the space
	timed     bool // its time may end before its first write
	skips     bool // it skips a revision, which only the revision shows
	invisible bool // no read shows its change, so every write that was answered counts as one
}

func (s faultSuite) run(t *testing.T) {
	if s.long {
		testenv.LongTier(t)
	}
	var shared *faultCluster
	if !s.fresh {
		shared = s.open(t)
	}
	for _, c := range s.cases {
		t.Run(strings.NewReplacer("$", "", "/", "-").Replace(c.line), func(t *testing.T) {
			x := &faultTrial{faultCase: c, t: t, suite: s, cluster: shared}
			x.failEachStep()
		})
	}
}

// faultCluster is a cluster, with the clients that read its state while it runs.
type faultCluster struct {
	*testcluster.Cluster
	conn   *admin.Conn
	client *client.Client
	trials int
	owner  *testing.T // keeps the addresses of added nodes reserved
}

func (s faultSuite) open(t *testing.T) *faultCluster {
	c := &faultCluster{Cluster: s.start(t), owner: t}
	(&faultTrial{faultCase: faultCase{setup: s.setup}, t: t, cluster: c}).prepare()
	if s.offline {
		c.StopAll()
	} else {
		c.conn, c.client = testcluster.Admin(t, c.Options), testcluster.Connect(t, c.Options)
	}
	return c
}

// faultTrial runs a case. It keeps its setup for as long as the command says that it did nothing.
type faultTrial struct {
	faultCase
	t       *testing.T
	suite   faultSuite
	cluster *faultCluster
	vars    map[string]string // nil if the next run needs a new setup
	before  string            // the state after the setup
}

func (x *faultTrial) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

// failEachStep fails every write of the output in both formats. The other steps do not depend
// on the format, and use the two in turn.
func (x *faultTrial) failEachStep() {
	formats, turn := []string{"simple", "json"}, 0
	var whole *stepFault
	for _, format := range formats {
		whole = x.run(format, "", 0)
		for n := range whole.count(outputWrite) {
			x.run(format, outputWrite, n+1)
		}
	}
	for _, kind := range []stepKind{unsentRequest, lostReply, interruption, fileWrite} {
		for n := range whole.count(kind) {
			x.run(formats[turn%2], kind, n+1)
			turn++
		}
	}
	x.t.Logf("failed %d steps, and the output", turn)
}

func (x *faultTrial) words(line string) []string {
	return strings.Fields(os.Expand(line, func(name string) string {
		if name == "A" && x.vars[name] == "" {
			x.vars[name] = testport.Address(x.cluster.owner)
		}
		return x.vars[name]
	}))
}

func (x *faultTrial) prepare() {
	if x.suite.fresh {
		if x.cluster != nil {
			x.cluster.conn.Close()
			x.cluster.client.Close()
			x.cluster.StopAll()
		}
		x.cluster = x.suite.open(x.t)
	}
	x.cluster.trials++
	dir, err := filepath.EvalSymlinks(x.t.TempDir())
	x.must(err)
	name, flags := fmt.Sprintf("n%04d", x.cluster.trials), "--timeout 1m --dir "+x.cluster.Dir
	x.vars = map[string]string{"N": name, "T": dir, "C": x.cluster.Dir, "D": flags, "K": flags + " --keyspace " + name}
	printed := ""
	for line := range strings.SplitSeq(x.setup, ";") {
		if words := x.words(line); len(words) == 3 && words[0] == "copy" {
			x.must(os.CopyFS(words[2], os.DirFS(words[1])))
		} else if slices.Equal(words, []string{"mark"}) {
			mark := time.Now().Truncate(time.Second).Add(time.Second)
			<-time.After(time.Until(mark))
			x.vars["W"] = mark.Format(time.RFC3339)
		} else if len(words) > 0 {
			code, out, stderr := tagma(x.t, faultPassword, words...)
			if printed += out; code != exitDone {
				x.t.Fatalf("%s: exit code %d: %s", line, code, stderr)
			}
		}
	}
	x.vars["ID"] = regexp.MustCompile(x.id).FindString(printed)
}

// run runs the command with a fault, or with none if n is 0, and checks what it reports.
func (x *faultTrial) run(format string, kind stepKind, n int) *stepFault {
	if x.vars == nil {
		x.prepare()
		x.before = x.state()
	}
	ctx, cancel := context.WithCancel(x.t.Context())
	defer cancel()
	f := &stepFault{kind: kind, n: n, interrupt: cancel, holds: x.holds, steps: map[stepKind]int{}}
	var stderr strings.Builder
	a := &app{in: strings.NewReader(strings.ReplaceAll(cmp.Or(x.stdin, faultPassword), "$N", x.vars["N"])), out: f, err: &stderr}
	faultsByDir.Store(x.vars["T"], f)
	code := a.run(context.WithValue(ctx, faultKey{}, f), x.words("-w "+format+" "+x.line))
	faultsByDir.Delete(x.vars["T"])
	if problem := x.check(f, code, stderr.String(), format); problem != "" {
		x.t.Fatalf("-w %s, %s %d: exit code %d, but %s\n%s", format, kind, n, code, problem, &stderr)
	}
	if code != exitFailed {
		x.vars = nil
	}
	return f
}

func (x *faultTrial) check(f *stepFault, code int, stderr, format string) (problem string) {
	word := map[int]string{exitFailed: "not done", exitUnknown: "unknown"}[code]
	switch {
	case code == exitUsage, f.n == 0 && word != "":
		return "the command line is valid"
	case f.kind == outputWrite && f.count(outputWrite) >= f.n && word == "":
		return "the output was lost"
	case format == "json" && word != "" && !strings.Contains(stderr, `"outcome":"`+word+`"`):
		return "the error has another outcome"
	case code == exitUnknown && f.count(lostReply) == 0 && f.kind == fileWrite && x.state() == x.before:
		return "nothing was sent, and no file has changed"
	case code == exitUnknown && f.kind == unsentRequest && f.n == 1 && f.count(unsentRequest) == 1 && x.state() == x.before:
		return "nothing was sent"
	case code == exitUnknown:
		return ""
	}
	switch after := x.state(); {
	case code == exitFailed && after != x.before:
		return fmt.Sprintf("the state has changed from\n%s\nto\n%s", x.before, after)
	case code == exitFailed && x.invisible && f.count(lostReply) > 0:
		return "a write was executed"
	case code == exitDone && x.invisible && f.count(lostReply) == 0:
		return "no write was executed"
	case code == exitDone && after == x.before && !x.invisible && !x.holds && !x.timed: // or state misses this command's change
		return "nothing has changed"
	}
	return ""
}

// state describes the trial's files, the directory, and the trial's keyspaces and tables.
func (x *faultTrial) state() string {
	var text strings.Builder
	x.must(filepath.WalkDir(x.vars["T"], func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == "LOCK" {
			return err
		}
		info, err := e.Info()
		if err == nil {
			fmt.Fprintln(&text, path, info.Size(), info.ModTime())
		}
		return err
	}))
	ctx, conn := x.t.Context(), x.cluster.conn
	if conn == nil {
		return text.String()
	}
	s, err := conn.Directory(ctx)
	x.must(err)
	format, err := files.ReadFormat(x.cluster.NodeDir(0))
	x.must(err)
	fmt.Fprintln(&text, s.Head.LastCommand, s.LastBackup, format.Requires)
	if r := s.Restore; r != nil && r.Target == x.vars["N"] {
		fmt.Fprintln(&text, "the restore is", r.Phase)
	}
	keyspaces, err := conn.Keyspaces(ctx, 0, s.Group(0).Ranges)
	x.must(err)
	for _, k := range keyspaces {
		if strings.Contains(k.Name, x.vars["N"]) {
			text.WriteString(x.describeKeyspace(k))
		}
	}
	return text.String()
}

func (x *faultTrial) describeKeyspace(k control.KeyspaceUsage) (text string) {
	all := kv.Interval{Key: []byte{0}, End: []byte{0}}
	for _, op := range []kv.Op{kv.Range{Interval: all}, kv.Range{Interval: all, Revision: 1}, kv.Access{Do: kv.AccessStatus}, kv.Leases{}} {
		result, err := x.cluster.client.Keyspace(k.Name).Execute(x.t.Context(), op)
		if !errors.As(err, new(kv.Code)) {
			x.must(err)
		}
		text += fmt.Sprintln(k.Name, result.Code, result.Reply)
		if x.skips {
			text += fmt.Sprintln("revision", result.Revision)
		}
	}
	if x.logsIn {
		commands, err := x.cluster.client.Keyspace(k.Name).ControlPlane().WithSavedLogins(x.cluster.Dir)
		x.must(err)
		_, err = commands.As("root").Execute(x.t.Context(), kv.Range{Interval: all})
		text += fmt.Sprintln("as root:", err)
	} else if !x.holds && !x.locks {
		text += fmt.Sprintln(k.Bytes, "bytes")
	}
	return text
}
