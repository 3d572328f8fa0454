package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// expectExit runs a command line in this process, and checks its exit code and output.
func expectExit(t *testing.T, code int, says, line string) string {
	t.Helper()
	got, out, errs := tagma(t, "", strings.Fields(line)...)
	if got != code || !strings.Contains(out+errs, says) {
		t.Fatalf("tagma %s: exit %d, want %d and %q\n%s%s", line, got, code, says, out, errs)
	}
	return out
}

func TestInitOptions(t *testing.T) {
	t.Chdir(t.TempDir())
	expectExit(t, exitDone, "groups of 4", "init --dir c --demo --nodes 8 --group-size 4 --operators 3 --organisations a,b,c,d --zones x,y --set view-timeout=2s")
	g, err := client.ReadGenesis("c/operator-2/genesis.json")
	if err != nil || g.Threshold != 2 || len(g.Groups) < 2 || g.Nodes[5].Organisation != "b" || g.Nodes[5].Zone != "y" || g.Settings["view-timeout"] != "2s" {
		t.Fatalf("%+v, %v", g, err)
	}
	for flags, says := range map[string]string{
		"--group-size 5": "--group-size is 5", "--threshold 2": "--threshold is 2", "--operators 0": "--operators is 0",
		"--set view-timeout": "no value", "--set colour=red": "unknown setting", "--set view-timeout=1ms": "from 100ms",
	} {
		expectExit(t, exitUsage, says, "init --dir d --nodes 4 "+flags)
		expectExit(t, exitUsage, says, "demo --listen 127.0.0.1:0 --dir c --fresh "+flags)
	}
	expectExit(t, exitUsage, "can only be set to off", "init --dir d --nodes 4 --set legacy-logins=on")
	expectExit(t, exitUsage, "can only be set to off", "config set legacy-logins on")
	expectExit(t, exitUsage, "other values", "demo --listen 127.0.0.1:0 --dir c --set view-timeout=3s")
	expectExit(t, exitDone, "operator-2: ok", "config check c")
}

func TestInitInThreeZones(t *testing.T) {
	t.Chdir(t.TempDir())
	expectExit(t, exitDone, "`tagma group resize 6`", "init --dir fours --nodes 6 --zones a,b,c --group-size 4")
	expectExit(t, exitDone, `"outages":2`, "init --dir six --nodes 6 --zones a,b,c -w json")
	for i, zone := range "aabbcc" {
		expectExit(t, exitDone, "", fmt.Sprintf("keygen node n%d --address 127.0.0.1:%d --zone %c", i, i+1, zone))
	}
	expectExit(t, exitDone, "", "keygen operator op")
	code, out, warnings := tagma(t, "", strings.Fields("init --from n0 n1 n2 n3 n4 n5 op")...)
	if code != exitDone || !strings.Contains(out, "tolerating 1 faulty or 2 stopped") || warnings != "" {
		t.Fatalf("exit %d\n%s%s", code, out, warnings)
	}
	g, err := client.ReadGenesis("genesis.json")
	if err != nil {
		t.Fatal(err)
	}
	for id, n := range g.Nodes {
		if want := "aabbcc"[id : id+1]; n.Zone != want {
			t.Errorf("node %d is in zone %q, want %q", id, n.Zone, want)
		}
	}
}

func TestAdoptChecksTheGenesis(t *testing.T) {
	t.Chdir(t.TempDir())
	for i, name := range []string{"a", "b", "late"} {
		expectExit(t, exitDone, "public.txt", fmt.Sprintf("keygen node %s --address 127.0.0.1:%d --organisation %[1]s", name, i+1))
	}
	expectExit(t, exitDone, "", "keygen operator op --name acme")
	expectExit(t, exitFailed, "not empty", "keygen client op")
	expectExit(t, exitFailed, "repeats the key", "init --from a a op")
	expectExit(t, exitFailed, "needs nodes and operators", "init --from a b")
	expectExit(t, exitFailed, "not a valid public part", "init --from a/key.pem op")
	expectExit(t, exitDone, `organisation "a" runs more replicas`, "init --from a/public.txt b op")
	expectExit(t, exitFailed, "exists", "init --from a op")
	expectExit(t, exitDone, "", "init --dir other --from a op")
	raw, err := os.ReadFile("genesis.json")
	edited := bytes.Replace(raw, []byte("127.0.0.1:1"), []byte("127.0.0.1:9"), 1)
	if err := errors.Join(err, os.WriteFile("edited.json", edited, 0o600), os.RemoveAll("b/log")); err != nil {
		t.Fatal(err)
	}
	expectExit(t, exitFailed, "tagma adopt", "start a")
	expectExit(t, exitFailed, "tagma adopt", "start a --address 1000=127.0.0.1:1")
	expectExit(t, exitUsage, "genesis file first", "adopt a genesis.json")
	expectExit(t, exitFailed, "but its part says", "adopt edited.json a --join")
	expectExit(t, exitFailed, "has the cluster ID", "adopt genesis.json a --cluster 00")
	expectExit(t, exitFailed, "lacks the WAL", "adopt genesis.json b")
	expectExit(t, exitFailed, "does not list the key", "adopt genesis.json late")
	expectExit(t, exitDone, "have registered late", "adopt genesis.json late --join")
	for range 2 {
		expectExit(t, exitDone, `operator "acme"`, "adopt genesis.json a")
	}
	expectExit(t, exitFailed, "already belongs", "adopt other/genesis.json a")
	expectExit(t, exitDone, "ok: node 0", "config check a")
	expectExit(t, exitDone, "", "keygen client app")
	expectExit(t, exitDone, "", "adopt genesis.json app --join")
	expectExit(t, exitDone, "ok: client", "config check app")
}

func TestKeyspaceListWithSpacesIsRefused(t *testing.T) {
	o := clientFlags{out: "app", keyspaces: []string{"a", " b"}}
	if _, err := o.client(client.NewestProtocol()); err == nil || !strings.Contains(err.Error(), "with a space") {
		t.Fatal(err)
	}
}

var nodeFolder = founding.NodeDir
