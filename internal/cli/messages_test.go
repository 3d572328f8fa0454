package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

func TestStatusSetsGroupsWithoutAQuorumApart(t *testing.T) {
	down := []health.Replica{{Verdict: health.Down}, {Verdict: health.Down}}
	s := statusReport{Groups: []health.Group{
		{Group: 2, State: health.GroupDegraded, Primary: 3, Replicas: append(down, down...)},
		{Group: 1, State: health.GroupNoQuorum, Primary: -1, Replicas: append(down, down[0])},
		{Group: 0, State: health.GroupNoQuorum, Primary: -1, Replicas: down, Advice: "restore"},
	}, Nodes: []health.Node{
		{ID: 4, State: "draining", Drained: true},
		{ID: 5, State: "active", Down: true, Groups: []uint64{1}, Eviction: &health.Eviction{Blocked: "there is no spare node"}},
	}}
	text := statusText(&client.Genesis{}, s, false).String()
	for _, want := range []string{"2 of 3 groups DO NOT SERVE", "CHANGE\n0\tNOT HEALTHY: NO QUORUM\t0,0\tnone\t", "\n2\tNOT HEALTHY\t", "next, for group 0: restore",
		"is drained", "is active (down; no eviction: there is no spare node)"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestStatusSaysWhoseTroubleItIs(t *testing.T) {
	for want, g := range map[string]health.Group{
		"group 0: UNKNOWN: NOT REACHABLE FROM THIS HOST;": {State: health.GroupUnknown},
		"group 0: UNKNOWN: REFUSING THIS CLIENT;":         {State: health.GroupUnknown, Replicas: []health.Replica{{Verdict: health.Down, Absent: true, Cause: health.KeyRefused}}},
		"group 0: NOT HEALTHY: NO QUORUM FROM THIS HOST;": {State: health.GroupNoQuorum, Unconfirmed: true},
		"can lose 2 more, of which 1 may lie;":            {Healthy: true, CanLose: 2, CanLie: 1},
		"can lose 1 more;":                                {Healthy: true, CanLose: 1, CanLie: 1},
	} {
		if text := statusText(&client.Genesis{}, statusReport{Groups: []health.Group{g}}, false).String(); !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

// A node that is down needs a next step, also where every group is healthy.
func TestStatusAdvisesOnASpareThatIsDown(t *testing.T) {
	for groups := 1; groups <= 2; groups++ {
		s := statusReport{Down: []int{4}, Groups: slices.Repeat([]health.Group{{Healthy: true}}, groups)}
		for _, all := range []bool{false, true} {
			if text := statusText(&client.Genesis{}, s, all).String(); !strings.Contains(text, "next: every group is healthy without node 4") {
				t.Errorf("%d groups, all %t:\n%s", groups, all, text)
			}
		}
	}
}

// The one node accepts a connection and says nothing, and Ctrl-C comes at that moment.
func TestInterruptionBlamesNoNode(t *testing.T) {
	t.Chdir(t.TempDir())
	for i, line := range []string{"status", "doctor", "node ls", "group ls", "keyspace ls", "evidence ls", "upgrade", "upgrade --yes", "debug zip", "backup b",
		"node replace 0", "node drain 0", "recover condemn 1", "config set rebalance off", "get a", "get a --verified", "put a b", "lease list", "snapshot save s", "table describe t"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		dir := fmt.Sprint("c", i)
		expectOutput(t, exitDone, fmt.Sprintf("init --dir %s --node %s", dir, l.Addr()))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			if conn, err := l.Accept(); err == nil {
				context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			}
		}()
		var text bytes.Buffer
		code := (&app{out: &text, err: &text}).run(ctx, append(strings.Fields(line), "--dir", dir, "--timeout", "1m"))
		if got := text.String(); code != exitFailed && code != exitUnknown || !regexp.MustCompile("interrupted|cancelled").MatchString(got) || strings.Count(got, "\n") != 1 {
			t.Errorf("%s: exit code %d: %s", line, code, got)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNothingIsPrintedAfterAnInterruption(t *testing.T) {
	var text bytes.Buffer
	a := &app{out: &text, err: &text}
	ctx, cancel := context.WithCancel(t.Context())
	err := a.observe(ctx, func() error {
		a.notice("before")
		cancel()
		a.notice("group 1 is not listed")
		return printLine(a.out, "node 1 is silent")
	})
	if text.String() != "before\n" || err == nil || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("%q, %v", &text, err)
	}
}

func TestConfigErrorsNameTheLine(t *testing.T) {
	for _, setting := range []string{"log-format: xml", "log-level: loud", "memory: lots", "address: [nowhere]", "bootstrap-until: soon", "byzantine: rude", "renew: weekly"} {
		path := writeConfigFile(t, "data-dir: missing-node\n\n"+setting)
		name, _, _ := strings.Cut(setting, ":")
		expectOutput(t, exitUsage, "start --config "+path, path+": line 3: "+name)
	}
	for _, setting := range []string{"auto-compaction-mode: daily", "timeout: 0s", "user: a:b", `keyspace: ""`} {
		path := writeConfigFile(t, setting)
		expectOutput(t, exitUsage, "gateway --config "+path, path+": line 1: ")
	}
	if _, _, stderr := tagma(t, "", "start", "a", "--log-level=loud", "--config", writeConfigFile(t, "log-level: info")); strings.Contains(stderr, "line 1") {
		t.Errorf("an overridden value is blamed: %s", stderr)
	}
}

func TestBadStaleReadsAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, command := range []string{"gateway", "demo"} {
		expectOutput(t, exitUsage, command+" --stale-reads -1s", "--stale-reads -1s is not between 0 and 1h")
		expectOutput(t, exitUsage, command+" --stale-reads 2h", "give a duration such as 5s")
		expectOutput(t, exitUsage, command+" --stale-reads 5", "--stale-reads")
	}
	expectOutput(t, exitUsage, "gateway --config "+writeConfigFile(t, "stale-reads: -2s"), "--stale-reads -2s is not")
	t.Setenv("TAGMA_STALE_READS", "-3s")
	expectOutput(t, exitUsage, "gateway", "--stale-reads -3s is not")
}

func TestConfigSpellings(t *testing.T) {
	path := writeConfigFile(t, "log-format: JSON\nlog-level: WARN\nverified-reads: Yes\nclient-cert-auth: off\nauto-compaction-mode: Periodic\ndir: "+t.TempDir())
	if code, _, stderr := tagma(t, "", "gateway", "--config", path); code != exitFailed || !json.Valid([]byte(stderr)) || !strings.Contains(stderr, "there is no cluster") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

func TestRestoreNamesAMissingBackup(t *testing.T) {
	t.Chdir(t.TempDir())
	expectOutput(t, exitFailed, "restore monday --dir new --operator old/operator", "monday does not exist")
}

func TestEmptyVolumesAreAccepted(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"key", "cluster", "used"} {
		if err := os.MkdirAll(filepath.Join(name, files.LostAndFound), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	expectOutput(t, exitDone, "keygen node key --address a.example.org:7400")
	expectOutput(t, exitFailed, "keygen node key --address a.example.org:7400", "not empty")
	expectOutput(t, exitDone, "init --dir cluster --nodes 1")
	expectOutput(t, exitDone, "config check cluster", "node-0: ok")
	expectOutput(t, exitFailed, "init --dir cluster --nodes 1", "not empty")
	expectOutput(t, exitFailed, "backup missing used")
	if entries, err := os.ReadDir("used"); err != nil || len(entries) != 1 {
		t.Errorf("a failed backup leaves %v, %v", entries, err)
	}
}

const hostileName = "a\x1b[2J\u009b1m\u202e\x7f\r"

func TestControlCharactersAreEscaped(t *testing.T) {
	const name, escaped = hostileName + "\x9b", `a\x1b[2J\u009b1m\u202e\x7f\r\x9b`
	var text bytes.Buffer
	a := &app{out: &text, err: &text, format: "simple"}
	var rows listing
	rows.line("%s", name)
	a.notice("%s", name)
	newProgress(&text, "record", 0).note("%s", name)
	(&printer{out: &text, terminal: true, valueOnly: true}).pair(&kv.KV{Value: []byte(name)})
	if err := a.printListing(&rows, nil); err != nil {
		t.Fatal(err)
	}
	if err := a.list(nil, []string{name, "forged\nline", `DOMAIN\ann "é"`}); err != nil {
		t.Fatal(err)
	}
	if want := strings.Repeat(escaped+"\n", 5) + "forged\\nline\nDOMAIN\\ann \"é\"\n"; text.String() != want {
		t.Errorf("got %q, want %q", &text, want)
	}

	text.Reset()
	var decoded string
	if err := writeJSON(&text, hostileName); err != nil || strings.ContainsFunc(text.String(), isControl) || json.Unmarshal(text.Bytes(), &decoded) != nil || decoded != hostileName {
		t.Errorf("JSON %q, %v", &text, err)
	}
}

func TestStatusGivesTheRemedyForAZoneOnce(t *testing.T) {
	const step = "replace node 1"
	for _, liars := range [][]health.Liar{nil, {{Node: 1, Advice: "isolate its host; " + step}}} {
		s := statusReport{Groups: []health.Group{{Healthy: true}}, Liars: liars, ZoneAdvice: step}
		if text := statusText(&client.Genesis{}, s, false).String(); strings.Count(text, step) != 1 {
			t.Error(text)
		}
	}
}
