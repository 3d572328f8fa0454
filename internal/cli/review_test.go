package cli

import (
	"crypto/ed25519"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
	"github.com/tagma-db/tagma/node"
)

// writeProposalFile completes a proposal for the cluster that init made in dir.
func writeProposalFile(t *testing.T, path, dir string, p *directory.Proposal) {
	t.Helper()
	g, err := client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile))
	if err != nil {
		t.Fatal(err)
	}
	p.Cluster, p.Expires = g.ID(), time.Now().Add(time.Hour).UnixMilli()
	if err := os.WriteFile(path, admin.ProposalText(p), 0o600); err != nil {
		t.Fatal(err)
	}
}

// expectOutput runs a command line in this process.
func expectOutput(t *testing.T, code int, line string, want ...string) {
	t.Helper()
	got, stdout, stderr := tagma(t, "", strings.Fields(line)...)
	for _, text := range append(want, "") {
		if got != code || !strings.Contains(stdout+stderr, text) {
			t.Fatalf("tagma %s: want exit code %d and %q, got %d:\n%s%s", line, code, text, got, stdout, stderr)
		}
	}
}

func TestProposerOfANewClusterIsTold(t *testing.T) {
	t.Chdir(t.TempDir())
	expectOutput(t, exitDone, "init --dir c --nodes 4")
	writeProposalFile(t, "p", "c", &directory.Proposal{Command: &directory.Rebuild{Threshold: 1, Operators: make([]directory.Operator, 1),
		Nodes: make([]directory.Identity, 1), Groups: []directory.FoundingGroup{{Nodes: []int{0}}}}})
	old, err := client.ReadGenesis(filepath.Join("c", "client", client.GenesisFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, operator := range []string{"c/operator", "missing"} {
		var text strings.Builder
		err := (&app{out: &text}).program().TellSuccessor(&recovercmd.NewCluster{Propose: "p", Operator: operator}, &node.Salvaged{Genesis: old})
		if err != nil || !strings.Contains(text.String(), "WARNING: A group tolerates 0 faulty of 1 replicas, down from 1 of 4.\nwrote p;") {
			t.Errorf("%v: %s", err, &text)
		}
	}
}

func TestOfflineSignersAreTold(t *testing.T) {
	t.Chdir(t.TempDir())
	expectOutput(t, exitDone, "init --dir c --nodes 4 --organisations org-0,org-1,org-2,org-3")
	n := directory.Identity{Organisation: "org-0"}
	n.Key, n.Address = auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))).Public(), "127.0.0.1:1"
	writeProposalFile(t, "seat", "c", &directory.Proposal{Command: &directory.ReplaceNode{ID: 2, With: n}})
	writeProposalFile(t, "later", "c", &directory.Proposal{Previous: wire.Digest{1}, Command: &directory.Resize{Size: 1}})
	writeProposalFile(t, "refused", "c", &directory.Proposal{Command: &directory.Resize{Size: 7}})
	for _, step := range []string{"proposal show --offline --dir c ", "proposal sign --offline --dir c "} {
		expectOutput(t, exitDone, step+"seat", `WARNING: The organisation "org-0" gets 2 of the 4 replicas`, "not confirmed by the cluster")
		expectOutput(t, exitDone, step+"seat -w json", `"standing":"unchecked"`, `"warnings":["The organisation`)
		expectOutput(t, exitDone, step+"later", "down from 1 of 4", "WARNING: The proposal does not follow the last command")
		expectOutput(t, exitDone, step+"refused", "would be refused: too few nodes")
	}
	expectOutput(t, exitDone, "proposal show seat", "The effect on fault tolerance is unknown")
}

// A signer who asks for --offline makes no connection.
func TestOfflineReviewDialsNoNode(t *testing.T) {
	t.Chdir(t.TempDir())
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	expectOutput(t, exitDone, "init --dir c --node "+l.Addr().String())
	writeProposalFile(t, "p", "c", &directory.Proposal{Command: &directory.Resize{Size: 1}})
	expectOutput(t, exitDone, "proposal sign --offline --dir c p")
	own, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = own.Close() }()
	first, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = first.Close() }()
	if first.RemoteAddr().String() != own.LocalAddr().String() {
		t.Error("the command has connected to the node")
	}
}
