//go:build unix

package cli

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// protectKeyspace enables authentication, and logs the commands in as root.
func protectKeyspace(t *testing.T, dir, keyspace, password string) {
	t.Helper()
	for _, line := range []string{"put k payroll", "user add root", "user grant-role root root", "auth enable", "user login root"} {
		mustRunIn(t, dir, password, line+" --keyspace "+keyspace)
	}
}

func mustRunIn(t *testing.T, dir, password, line string) {
	t.Helper()
	if code, _, stderr := tagma(t, password+"\n", append(strings.Fields(line), "--timeout", "1m", "--dir", dir)...); code != exitDone {
		t.Fatalf("tagma %s: exit code %d: %s", line, code, stderr)
	}
}

func TestAnImportLeavesRootToItsOwnLogin(t *testing.T) {
	t.Parallel()
	cluster, file := testcluster.Start(t, testcluster.Genesis(1), node.Options{}), filepath.Join(t.TempDir(), "db")
	protectKeyspace(t, cluster.Dir, "source", "secret")
	mustRunIn(t, cluster.Dir, "", "snapshot save "+file+" --user root --keyspace source")
	snapshot, err := etcdmigrate.OpenSnapshot(file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := snapshot.Close(); err != nil {
			t.Error(err)
		}
	})
	target, err := testcluster.Connect(t, cluster.Options).Keyspace("target").ControlPlane().WithSavedLogins(cluster.Dir)
	if err != nil {
		t.Fatal(err)
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	im := etcdmigrate.NewImporter(target)
	defer im.Close()
	im.Progress = func() {
		if im.AuthReport() != nil { // so this was the first write after the accounts
			interrupt()
		}
	}
	if err := im.Restore(ctx, snapshot, false); !errors.Is(err, context.Canceled) {
		t.Fatalf("the interrupted import: %v", err)
	}

	thief := testcluster.Connect(t, cluster.Options).Keyspace("target")
	if _, err := thief.Login(t.Context(), kv.Root, thief.ControlPlane().ImportPassword()); !errors.Is(err, kv.CodeLoginFailed) {
		t.Errorf("a copy of the key logs in as root: %v", err)
	}
	mustRunIn(t, cluster.Dir, "", "restore "+file+" --finish --keyspace target")
	mustRunIn(t, cluster.Dir, "new", "user passwd root --user root --keyspace target")
}

func TestDoctorFindsTheRootPasswordOfAnOldImport(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	protectKeyspace(t, cluster.Dir, "old", testcluster.Connect(t, cluster.Options).Keyspace("old").ControlPlane().ImportPassword())
	protectKeyspace(t, cluster.Dir, "other", "secret")
	const fix = "user passwd root --user root --keyspace old"
	_, out, _ := tagma(t, "", "doctor", "--dir", cluster.Dir)
	if strings.Count(out, "can log in as root") != 1 || !strings.Contains(out, fix) {
		t.Errorf("doctor does not name exactly the keyspace old: %s", out)
	}
	mustRunIn(t, cluster.Dir, "new", fix)
	if _, out, _ = tagma(t, "", "doctor", "--dir", cluster.Dir); strings.Contains(out, "can log in as root") {
		t.Errorf("doctor after its fix: %s", out)
	}
}
