package cli

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// TestVerifyNeedsNoCluster: a file is judged by the genesis alone.
func TestVerifyNeedsNoCluster(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "shop")
	if code, _, stderr := tagma(t, "", "init", "--dir", dir, "--nodes", "4"); code != exitDone {
		t.Fatal(stderr)
	}
	genesis, err := client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile))
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := genesis.Config()
	if err != nil {
		t.Fatal(err)
	}
	key, err := client.ReadKey(filepath.Join(dir, nodeFolder(2), client.KeyFile))
	if err != nil {
		t.Fatal(err)
	}
	prepare := func(digest byte) *wire.Frame {
		var w wire.Writer
		w.U64(1)
		w.U64(5)
		w.Raw(append([]byte{digest}, make([]byte, 31)...))
		h := wire.Header{Kind: uint8(message.KindPrepare), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: 2}
		return wire.EncodeSigned(h, w.B, auth.NewSigner(key).Sign)
	}
	write := func(name string, data []byte) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	item := charge(2, prepare(1), prepare(2))
	good := write("good", item.Encode())
	cut, twice := item.Encode()[:50], *item
	twice.Culprit = 3
	for _, c := range []struct {
		name  string
		files []string
		code  int
		out   string
	}{
		{"a proven one", []string{good}, exitDone, "good: proven: replica 2 is faulty: equivocation\n"},
		{"a damaged one", []string{write("cut", cut)}, exitBad, "NOT PROVEN: it is not a file that"},
		{"one of two", []string{good, write("other", twice.Encode())}, exitBad, "other: NOT PROVEN: a frame is not by the accused"},
		{"a witnessed one", []string{write("junk", message.Junk(2, prepare(1)).Encode())}, exitBad, "NOT PROVEN: witnessed, not signed"},
		{"a huge one", []string{write("huge", make([]byte, message.MaxEvidence+100))}, exitBad, "NOT PROVEN: it is larger than the limit"},
	} {
		args := append([]string{"evidence", "verify", "--dir", dir}, c.files...)
		if code, out, stderr := tagma(t, "", args...); code != c.code || !strings.Contains(out, c.out) || stderr != "" {
			t.Errorf("%s: exit %d, %q, %q", c.name, code, out, stderr)
		}
	}
	code, out, _ := tagma(t, "", "evidence", "verify", "--dir", dir, "-w", "json", good)
	id := item.ID()
	for _, part := range []string{`{"files":[{"file":`, `"id":"` + hex.EncodeToString(id[:]) + `"`, `"accused":2,"kind":"equivocation","class":"signed","proven":true`,
		`"message":"prepare","view":1,"seq":5`, `"says":"batch 0100000000000000"`, `"format":1}`} {
		if code != exitDone || !strings.Contains(out, part) {
			t.Errorf("exit %d, %s is not in %s", code, part, out)
		}
	}
	other := filepath.Join(t.TempDir(), "other")
	tagma(t, "", "init", "--dir", other, "--nodes", "4")
	if code, out, _ := tagma(t, "", "evidence", "verify", "--dir", other, good); code != exitBad || !strings.Contains(out, "another cluster") {
		t.Errorf("in another cluster: exit %d, %q", code, out)
	}
	if code, _, stderr := tagma(t, "", "evidence", "verify", "--dir", dir, filepath.Join(dir, "nothing")); code != exitFailed || !strings.Contains(stderr, "check the path") {
		t.Errorf("no file: exit %d, %q", code, stderr)
	}
	if code, _, stderr := tagma(t, "", "evidence", "verify", "--dir", t.TempDir(), good); code != exitFailed || !strings.Contains(stderr, "name the directory") {
		t.Errorf("no cluster: exit %d, %q", code, stderr)
	}
}

// TestEvidenceOutlivesARestart: an equivocator is on record, its item explains
// itself and verifies while nothing runs, and a restart of all, in which it
// behaves, forgets nothing.
func TestEvidenceOutlivesARestart(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t, "--byzantine", "2=equivocate")
	views := map[string]uint64{} // by item: a busy machine may change the view
	list := func() (signed []string) {
		var found struct{ Evidence []health.ExhibitText }
		if err := json.Unmarshal([]byte(c.ok("", "evidence", "ls", "-w", "json")), &found); err != nil {
			t.Fatal(err)
		}
		for _, x := range found.Evidence {
			if x.Accused != 2 {
				t.Errorf("I6: the correct replica %d is accused: %+v", x.Accused, x)
			}
			if x.Class == "signed" && x.Proven {
				signed, views[x.ID] = append(signed, x.ID), x.View
			}
		}
		return signed
	}
	before := list()
	for began := time.Now(); len(before) == 0; before = list() { // it casts no vote while it is behind
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("an equivocator is on nobody's record: %s", c.ok("", "evidence", "ls"))
		}
		c.ok("", "put", "key", "value")
	}
	file := filepath.Join(t.TempDir(), "item")
	text := c.ok("", "evidence", "show", before[0][:12], "--out", file)
	for _, part := range []string{"equivocation against replica 2, signed", fmt.Sprint("by replica 2, view ", views[before[0]]), "Only the holder of replica 2's private key"} {
		if !strings.Contains(text, part) {
			t.Errorf("show does not say %q: %s", part, text)
		}
	}
	if a := c.runWith(longTimeout, "", "evidence", "show", "ffffffffffff"); a.code != exitFailed || !strings.Contains(a.errors, "tagma evidence ls") {
		t.Errorf("an id that is not there: %+v", a)
	}
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	c.ok("", "evidence", "verify", file)
	c.start()
	c.ok("", "put", "after", "restart")
	after := strings.Join(list(), " ")
	for _, id := range before {
		if !strings.Contains(after, id) {
			t.Errorf("after a restart %s is forgotten", id)
		}
	}
	c.becomes("ok ok lying ok", exitBad)
}

// The liar has a key that the genesis does not list, so a third party needs the history too.
func TestExportedEvidenceOutlivesTheReplacement(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	saved, liar := filepath.Join(t.TempDir(), "an incident"), filepath.Join(t.TempDir(), "liar")
	if told := c.ok("", "evidence", "export", saved); !strings.Contains(told, "nothing was written") {
		t.Errorf("without evidence: %s", told)
	}
	c.kill(2)
	c.ok("", "node", "replace", "2", "--force", "--out", liar)
	c.background(liar, "--byzantine", "equivocate")
	testcluster.Until(t, "a conviction, and another proof", func() bool {
		c.ok("", "put", "key", "value")
		list := c.ok("", "evidence", "ls")
		return strings.Contains(list, " convicted\n") && strings.Contains(list, " proven\n")
	})
	if told, want := c.ok("", "evidence", "export", saved), fmt.Sprintf("verify '%s'/*.evidence --dir '%[1]s'\n", saved); !strings.HasSuffix(told, want) {
		t.Errorf("export says %q, want %q", told, want)
	}
	entries, err := os.ReadDir(saved)
	if err != nil {
		t.Fatal(err)
	}
	verify, others := []string{"evidence", "verify"}, []string{}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".evidence" {
			verify = append(verify, filepath.Join(saved, e.Name()))
		} else {
			others = append(others, e.Name())
		}
	}
	if got := strings.Join(others, " "); got != "directory epochs genesis.json" {
		t.Errorf("beside the items, export wrote: %s", got)
	}
	c.ok("", "node", "replace", "2", "--force")
	c.ok("", "put", "after", "replacement") // the client directory learns of it
	c.ok("", "node", "ls")
	if a := c.run("", verify...); a.code != exitBad || !strings.Contains(a.out, "NOT PROVEN: the signatures are valid") || strings.Count(a.out, ": proven:") != 1 {
		t.Errorf("with the current directory, only the proof of the conviction is proven: %+v", a)
	}
	if told := c.ok("", append(verify, "--dir", saved)...); !strings.Contains(told, "proven: replica 2 is faulty") {
		t.Errorf("with the saved files: %s", told)
	}
}

func TestDemoReplacesALiarByItsSpare(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t, "--byzantine", "2=lie", "--spare")
	for _, step := range []string{"Node 2 was convicted", "started to take over", "to nodes [0 1 4 3]", "Convicted node 2 has no seat left"} {
		testcluster.Until(t, "the demo prints: "+step, func() bool { return strings.Contains(c.demo.Stderr.String(), step) })
	}
	c.becomes("ok ok ok ok", exitBad)
	c.ok("", "node", "remove", "2")
	c.becomes("ok ok ok ok", exitDone)

	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	if c.start("--byzantine", "2=lie", "--spare"); !strings.Contains(c.demo.Stderr.String(), "node 2 has been removed, so it cannot lie; add --fresh") {
		t.Errorf("the same command does not say why no node lies: %s", c.demo.Stderr.String())
	}
}

func TestDemoDoesNotAdviseStartingAReplacedNode(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	c.ok("", "node", "replace", "3", "--wait=false")
	testcluster.Until(t, "the demo reports the exit", func() bool { return strings.Contains(c.demo.Stderr.String(), "node-3 again") })
	if text := c.demo.Stderr.String(); strings.Contains(text, "start it again") {
		t.Errorf("the demo prints %s", text)
	}
}
