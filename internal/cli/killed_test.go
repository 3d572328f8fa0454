//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The nodes are down at first, so each command is still waiting for them when it is killed.
func TestKilledCommandsDoNotBlockTheNext(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	dir := t.TempDir()
	cli := testcluster.NewCLI(t, testcluster.Tagma(t), "TAGMA_DIR="+filepath.Join(dir, "shop")).In(dir).Env(longTimeout...)
	nodes := cli.Init(filepath.Join(dir, "shop"), 1)
	save := []string{"snapshot", "save", "shop.db"}
	p := cli.Start(save...)
	testcluster.Until(t, "the partial snapshot", func() bool {
		info, err := os.Stat(filepath.Join(dir, "shop.db.part"))
		return err == nil && info.Size() > 0
	})
	cli.Expect(exitFailed, "another command is writing shop.db", save...)
	if err := p.Stop(syscall.SIGKILL); err == nil {
		t.Fatal("the save has ended by itself")
	}
	nodes.StartAll(testcluster.Tagma(t))
	cli.Output(save...)

	for _, name := range []string{"report.zip.part", "app/public.txt.part", "app/key.pem", "app/genesis.json.TEMP"} {
		leave(t, filepath.Join(dir, name))
	}
	cli.Output("debug", "zip", "report.zip")
	cli.Output("client", "add", "--out", "app")
	cli.Output("put", "k", "v", "--dir", "app")
	cli.Expect(exitFailed, "register its key by giving its public.txt", "client", "add", "--out", "app")
	for _, pattern := range []string{"*.part", "app/*.part", "app/*.TEMP"} {
		if left, _ := filepath.Glob(filepath.Join(dir, pattern)); len(left) > 0 {
			t.Errorf("%v remain", left)
		}
	}
}

// leave makes a file as a killed command would have left it.
func leave(t *testing.T, path string) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestKeygenClearsOnlyAnUnfinishedIdentity(t *testing.T) {
	for left, want := range map[string]int{
		"public.txt.part":                    exitDone,
		"public.txt.part key.pem log/1":      exitDone,
		"key.pem":                            exitFailed,
		"public.txt.part key.pem public.txt": exitFailed,
		"public.txt.part key.pem FORMAT":     exitFailed,
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq(left) {
			leave(t, filepath.Join(dir, name))
		}
		code, _, stderr := tagma(t, "", "keygen", "node", dir, "--address", "127.0.0.1:7400")
		key, err := os.ReadFile(filepath.Join(dir, files.KeyFile))
		if kept := string(key) == "half"; code != want || err != nil || kept != (want == exitFailed) {
			t.Errorf("with %s: exit code %d, old key kept: %v, %v\n%s", left, code, kept, err, stderr)
		}
	}
}
