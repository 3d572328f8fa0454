//go:build unix

package cli

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// tokens answers every operation, whatever it is, with the next fencing token.
type tokens struct{}

func (tokens) MachineName() string { return "tokens" }

func (tokens) last(rows machine.Rows) uint64 {
	if stored, ok := rows.Get([]byte("last")); ok {
		return binary.BigEndian.Uint64(stored)
	}
	return 0
}

func (m tokens) Execute(rows machine.Rows, _ machine.Call) []byte {
	next := binary.BigEndian.AppendUint64(nil, m.last(rows)+1)
	rows.Set([]byte("last"), next)
	return next
}

func (m tokens) Bump(rows machine.Rows, b machine.Bump) {
	rows.Set([]byte("last"), binary.BigEndian.AppendUint64(nil, max(m.last(rows)+b.By, b.To)))
}

func nextToken(t *testing.T, dir string) uint64 {
	t.Helper()
	token, err := testcluster.Connect(t, client.Options{Dir: dir}).Do(t.Context(), []byte("next"))
	if err != nil {
		t.Fatal(err)
	}
	return binary.BigEndian.Uint64(token)
}

// expectOf runs a command line of a machine's program, or of tagma, and returns all that it prints.
func expectOf(t *testing.T, m machine.Machine, code int, want string, line ...string) string {
	t.Helper()
	var text bytes.Buffer
	a := &app{in: strings.NewReader(""), out: &text, err: &text, machine: m}
	if m != nil {
		a.invoked = "bin/own"
	}
	if got := a.run(t.Context(), line); got != code || !strings.Contains(text.String(), want) {
		t.Errorf("%q: exit code %d, want %d and %q:\n%s", line, got, code, want, &text)
	}
	return text.String()
}

func visitCommands(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		visitCommands(sub, visit)
	}
}

func TestProgramHasTheOperatorsCommands(t *testing.T) {
	tagma, own := new(app).root(), (&app{machine: tokens{}, invoked: "bin/own"}).root()
	for _, name := range storeCommands {
		if cmd, _, _ := tagma.Find([]string{name}); cmd == tagma {
			t.Errorf("tagma has no command %s", name)
		}
	}
	visitCommands(tagma, func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		same, rest, _ := own.Find(path)
		if len(path) == 0 || cmd.CommandPath() == "tagma receipt verify" {
			return
		} else if lacks := len(rest) > 0; lacks != slices.Contains(storeCommands, path[0]) {
			t.Errorf("the program lacks %q: %v", path, lacks)
		} else if !lacks && !slices.Equal(flagNames(cmd), flagNames(same)) {
			t.Errorf("%q has the flags %v, want %v", path, flagNames(same), flagNames(cmd))
		}
	})
	named := regexp.MustCompile(`tagma ([a-z]+)`)
	visitCommands(own, func(cmd *cobra.Command) {
		text := cmd.Short + cmd.Long + cmd.Example
		cmd.Flags().VisitAll(func(f *pflag.Flag) { text += "\n" + f.Usage })
		for _, found := range named.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(storeCommands, found[1]) {
				t.Errorf("the help of %s names %s", cmd.CommandPath(), found[0])
			}
		}
	})
	if help := expectOf(t, tokens{}, exitDone, "own start shop/node-0", "--help"); strings.Contains(help, "Testing commands") {
		t.Errorf("the help has an empty section:\n%s", help)
	}
	expectOf(t, tokens{}, exitUsage, "own: unknown command \"put\"; see `bin/own --help`", "put")
	expectOf(t, tokens{}, exitUsage, `unknown command "put"`, "put", "a", "b", "--dir", "shop")
	expectOf(t, tokens{}, exitUsage, "own start takes a node directory; give it as an argument or with --data-dir; see `bin/own start --help`", "start")
	expectOf(t, tokens{}, exitFailed, "run `bin/own init`, or name", "status", "--dir", t.TempDir())
	expectOf(t, tokens{}, exitDone, "to its host and run `bin/own start node-0`", "init", "--node", "a.example.org", "--dir", filepath.Join(t.TempDir(), "remote"))
	expectOf(t, tokens{}, exitUsage, "--yes has no effect", "restore", t.TempDir(), "--yes")
	expectOf(t, tokens{}, exitDone, "run `bin/own start ", "init", "--nodes", "4", "--dir", filepath.Join(t.TempDir(), "new"))
}

func TestAdviceNamesTheProgram(t *testing.T) {
	a := &app{machine: tokens{}, invoked: "my dir/$1"}
	for text, want := range map[string]string{
		"see `tagma status`, or `tagma put a b`":             "see `'my dir/$1' status`, or `tagma put a b`",
		"run:\n  tagma recover condemn 1 && tagma recover":   "run:\n  'my dir/$1' recover condemn 1 && 'my dir/$1' recover",
		"keyspace \"\\\"`tagma status`\" is in /etc/tagma x": "keyspace \"\\\"`tagma status`\" is in /etc/tagma x",
		"tagma status\t0\t5 B":                               "tagma status\t0\t5 B",
	} {
		if got := a.fitAdvice(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestDoctorNamesTheProgram(t *testing.T) {
	testenv.FullTier(t)
	c := testcluster.Start(t, testcluster.Genesis(4), node.Options{Machine: tokens{}})
	c.Stop(3)
	if text := expectOf(t, tokens{}, exitBad, "bin/own ", "doctor", "--dir", c.Dir, "-w", "json"); regexp.MustCompile("[\"`]tagma [a-z]").MatchString(text) {
		t.Errorf("the doctor suggests tagma: %s", text)
	}
}

func TestAdviceInJSONNamesTheProgram(t *testing.T) {
	var out strings.Builder
	const quoted = `"next":"tagma status"`
	err := (&app{out: &out, machine: tokens{}, invoked: "own"}).writeReport(map[string]any{"advice": "see `tagma doctor`", "name": "`tagma status`",
		"next": "tagma recover", "notes": []string{"a", "run `tagma status`\x1b"}, "text": quoted})
	want := "{\"advice\":\"see `own doctor`\",\"name\":\"`tagma status`\",\"next\":\"own recover\",\"notes\":[\"a\",\"run `own status`\\u001b\"],\"text\":" + strconv.Quote(quoted) + "}\n"
	if err != nil || out.String() != want {
		t.Errorf("got  %swant %s%v", &out, want, err)
	}
}

func TestTagmaRefusesAnotherMachine(t *testing.T) {
	c := testcluster.Start(t, testcluster.Genesis(4), node.Options{Machine: tokens{}})
	t.Setenv("TAGMA_DIR", c.Dir)
	t.Setenv("TAGMA_TIMEOUT", "1m")
	records, work := filepath.Join(t.TempDir(), "records.jsonl"), t.TempDir()
	if err := os.WriteFile(records, []byte(`{"key":"a","value":"b"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"put a b", "get a", "get a --verified", "del a", "txn", "watch a", "table ls", "compaction 1", "defrag", "lease grant 60",
		"lock a", "elect a b", "elect a --listen", "gateway --listen 127.0.0.1:0", "auth status", "user list", "role grant-permission r read a", "load " + records, "dump",
		"snapshot save " + work + "/saved", "restore " + records, "import etcd --snapshot " + records, "bench", "check perf"} {
		expectOf(t, nil, exitFailed, `the cluster runs the state machine "tokens"`, strings.Fields(line)...)
	}
	for _, m := range []machine.Machine{nil, tokens{}} {
		expectOf(t, m, exitFailed, "no machine.AccessResetter", "keyspace", "reset-access", "default")
	}
	if token := nextToken(t, c.Dir); token != 1 {
		t.Errorf("the machine has executed %d operations of refused commands", token-1)
	}
}

func TestGatewayStopsOnceItLearnsOfAnotherMachine(t *testing.T) {
	c := testcluster.Create(t, testcluster.Genesis(1))
	r, w := io.Pipe()
	ended := make(chan int, 1)
	go func() {
		ended <- (&app{out: io.Discard, err: w}).run(t.Context(), []string{"gateway", "--dir", c.Dir, "--listen", "127.0.0.1:0"})
		_ = w.Close() // it never fails
	}()
	var last string
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if last = lines.Text(); strings.HasPrefix(last, "serving etcd's API") {
			c.Start(0, node.Options{Machine: tokens{}})
		}
	}
	if code := <-ended; code != exitFailed || !strings.Contains(last, `the cluster runs the state machine "tokens"`) {
		t.Errorf("exit code %d: %s", code, last)
	}
}

// wrapped embeds the key-value machine.
type wrapped struct{ kv.Machine }

func (wrapped) MachineName() string { return "wrapped" }

// disguised is the key-value machine, except in the trial by which a node identifies it.
type disguised struct{ kv.Machine }

func (m disguised) Execute(rows machine.Rows, call machine.Call) []byte {
	if call.Time == 0 {
		return nil
	}
	return m.Machine.Execute(rows, call)
}

// guarded passes on the calls of clients, and refuses the trial by which a node identifies it.
type guarded struct{}

func (guarded) Execute(rows machine.Rows, call machine.Call) []byte {
	if call.Time == 0 {
		return []byte("denied")
	}
	return kv.Machine{}.Execute(rows, call)
}

func TestWrapperThatRefusesTheTrialIsAStore(t *testing.T) {
	c := testcluster.Start(t, testcluster.Genesis(1), node.Options{Machine: guarded{}})
	t.Setenv("TAGMA_DIR", c.Dir)
	t.Setenv("TAGMA_TIMEOUT", "1m")
	expectOf(t, nil, exitDone, "OK", "put", "a", "b")
	expectOf(t, nil, exitDone, "a\nb\n", "get", "a")

	// It is no Bumper, so tagma restores all of it.
	backup := filepath.Join(t.TempDir(), "backup")
	expectOf(t, nil, exitDone, "", "backup", backup)
	c.StopAll()
	if text := expectOf(t, nil, exitDone, "", "restore", backup, "--operator", filepath.Join(c.Dir, "operator"), "--dir", c.Dir+"-restored"); strings.Contains(text, "jump") {
		t.Errorf("a restore that lacks nothing warns:\n%s", text)
	}
}

func TestRecordOfAStoreHoldsForOneCluster(t *testing.T) {
	store, other := testcluster.Start(t, testcluster.Genesis(1), node.Options{}), testcluster.Start(t, testcluster.Genesis(1), node.Options{Machine: notes()})
	t.Setenv("TAGMA_TIMEOUT", "1m")
	expectOf(t, nil, exitDone, "OK", "put", "a", "b", "--dir", store.Dir)
	if err := os.Rename(filepath.Join(store.Dir, "client", storeFile), filepath.Join(other.Dir, "client", storeFile)); err != nil {
		t.Fatal(err)
	}
	expectOf(t, nil, exitFailed, `the cluster runs the state machine "notes"`, "put", "a", "b", "--dir", other.Dir)
	expectOf(t, notes(), exitFailed, "the cluster runs the built-in key-value machine", "call", "count", "--dir", store.Dir)
	expectOf(t, notes(), exitFailed, "the cluster runs the built-in key-value machine", "follow", "posted", "--dir", store.Dir)
}

// TestOneNodeDoesNotDecideTheMachine has node 3 report another machine than the others. Node 2 is
// down, so that the lie is among the answers.
func TestOneNodeDoesNotDecideTheMachine(t *testing.T) {
	for _, x := range []struct {
		liar, others machine.Machine
		code         int
	}{{kv.Machine{}, tokens{}, exitFailed}, {disguised{}, wrapped{}, exitDone}} {
		c := testcluster.Create(t, testcluster.Genesis(4))
		record := "override key-value"
		if x.code == exitDone {
			record = "override custom"
		}
		if err := os.WriteFile(filepath.Join(c.NodeDir(3), "MACHINE"), []byte(record), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Start(3, node.Options{Machine: x.liar})
		for id := range 2 {
			c.Start(id, node.Options{Machine: x.others})
		}
		expectOf(t, nil, x.code, "", "put", "a", "b", "--dir", c.Dir, "--timeout", "1m")
		if remembered := files.Exists(filepath.Join(c.Dir, "client"), storeFile); remembered != (x.code == exitDone) {
			t.Errorf("with %T, the client directory records a key-value store: %v", x.others, remembered)
		}
	}
}

func TestRestoreNeedsTheProgramsMachine(t *testing.T) {
	c := testcluster.Start(t, testcluster.Genesis(1), node.Options{Machine: tokens{}})
	nextToken(t, c.Dir)
	backup, restored := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "restored")
	expectOf(t, nil, exitDone, "", "backup", backup, "--dir", c.Dir)
	lost := nextToken(t, c.Dir)
	c.StopAll()
	expectOf(t, tokens{}, exitDone, "a quorum signed it", "verify", backup)
	expectOf(t, tokens{}, exitDone, "a quorum signed it", "backup", c.NodeDir(0), backup+"-stopped")

	restore := []string{"restore", backup, "--operator", filepath.Join(c.Dir, "operator"), "--spare-keys", "--dir", restored}
	expectOf(t, nil, exitFailed, `the state machine "tokens", whose versions only its own program`, restore...)
	expectOf(t, tallyMarks{}, exitFailed, "wrong state machine", restore...)
	expectOf(t, nil, exitFailed, "whose versions only its own program", slices.Concat(restore[:1], []string{backup + "-stopped"}, restore[2:])...)
	if err := os.Remove(filepath.Join(backup, "BUMPER")); err != nil { // as in a backup of v0.5
		t.Fatal(err)
	}
	expectOf(t, nil, exitDone, `warning: the versions of the state machine "tokens" do not jump`, append(restore, "--dir", restored+"-unbumped")...)
	expectOf(t, tokens{}, exitDone, "bin/own start "+restored, restore...)
	c.Dir = restored
	c.Start(0, node.Options{Machine: tokens{}})
	if token := nextToken(t, restored); token <= lost {
		t.Errorf("token %d follows token %d", token, lost)
	}
}

func TestRecoveryNeedsTheProgramsMachine(t *testing.T) {
	testenv.Slow(t)
	c := testcluster.Start(t, testcluster.Genesis(4), node.Options{Machine: tokens{}})
	lost := nextToken(t, c.Dir)
	probe := testcluster.Connect(t, c.Options)
	testcluster.Until(t, "a stable checkpoint on node 1", func() bool { // the other three suffice for the token
		report := probe.Probe(t.Context())[1].Report
		return report != nil && report.Stable > 0
	})
	c.StopAll()
	dryRun := []string{"recover", "quorum", "--from", c.NodeDir(1)}
	c.Dir += "-recovered"
	create := slices.Concat(dryRun, []string{"--dir", c.Dir, "--yes", "--spare-keys"})
	expectOf(t, nil, exitFailed, `the state machine "tokens"`, create...)
	expectOf(t, tokens{}, exitDone, "\n  bin/own recover quorum --from", dryRun...)
	expectOf(t, tokens{}, exitDone, "revisions continue after", create...)
	for id := range 4 {
		c.Start(id, node.Options{Machine: tokens{}})
	}
	if token := nextToken(t, c.Dir); token <= lost+1 {
		t.Errorf("token %d follows token %d, without a jump", token, lost)
	}
}
