package compat

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// refusalOfRelease is in what the release says when nodes close its connections without a greeting.
const refusalOfRelease = "the nodes refuse key"

// TestUpgradeRefusesTheReleasedPrograms enables the newest protocol beside a watch and a gateway of the release.
// They and its commands must fail without changing anything. All but one have a timeout that is longer than the test may take.
func TestUpgradeRefusesTheReleasedPrograms(t *testing.T) {
	t.Parallel()
	released := NewestRelease.Binary(t)
	nodes, adminDir := testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), 4, "--clients", "2"), filepath.Join(t.TempDir(), "admin")
	output(t, "", "cp", "-a", nodes.Dir, adminDir) // the release cannot read the cluster directory that this build saves after the upgrade
	c := startAll(t, nodes)
	dir := filepath.Join(c.Dir, "client-1")
	old := testcluster.NewCLI(t, released, "TAGMA_DIR="+dir, "TAGMA_TIMEOUT=1h")
	gateway := pb.NewKVClient(c.etcdGateway(released, "client-1", "default"))
	must(gateway.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: []byte("before")}))
	watch := old.Start("watch", "k", "--rev", "1")
	watch.Stdout.Find("befor")
	testcluster.Until(t, "a node to name the old program", func() bool { return strings.Contains(c.Node(0).Log(), "serving a program of an older release") })
	current := connect(t, c.Dir, "default")
	equal(t, pairs(t, current, kv.Range{Interval: everything}), "k=before")

	c.enableNewestProtocol()
	watch.Stderr.Find(refusalOfRelease)
	for _, line := range []string{"put k after", "del k", "get k", "watch k"} {
		old.Expect(1, refusalOfRelease, strings.Fields(line)...)
	}
	if _, err := gateway.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("a put through the release's gateway gives %v", err)
	}
	backup := filepath.Join(t.TempDir(), "backup")
	old.Expect(1, refusalOfRelease, "backup", backup, "--dir", adminDir)
	old.Expect(1, "", "config", "set", "login-ttl", "1h", "--dir", adminDir, "--timeout", "3s") // it waits for an operator's key to be admitted
	if _, err := os.Stat(backup); !os.IsNotExist(err) {
		t.Errorf("the refused backup has left a directory: %v", err)
	}
	testcluster.NewCLI(t, c.tagma).Expect(4, "refused programs of an older release", "doctor", "--dir", c.Dir, "--timeout", "1m")

	equal(t, pairs(t, current, kv.Range{Interval: everything}), "k=before")
	output(t, "", c.tagma, "put", "k", "rebuilt", "--dir", dir, "--timeout", "1m")
	c.requireNoEvidence()
}
