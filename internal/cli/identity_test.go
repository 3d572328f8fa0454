package cli

import (
	"errors"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/node"
)

func TestMountedIdentity(t *testing.T) {
	root := filepath.Join(t.TempDir(), "cluster")
	if code, _, stderr := tagma(t, "", "init", "--dir", root, "--nodes=2", "--base-port", strconv.Itoa(testport.Range(t, 2))); code != exitDone {
		t.Fatal(stderr)
	}
	in := func(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339) }
	install := func(source, dir, until string) error {
		m := mountedIdentity{source: filepath.Join(root, source), bootstrapUntil: until}
		return m.install(filepath.Join(root, dir), slog.New(slog.DiscardHandler))
	}
	for _, c := range []struct {
		dir, until string
		want       error
	}{
		{"new", in(time.Hour), nil},
		{"new", "", nil},
		{"expired", in(-time.Hour), node.ErrAmnesia},
		{"lost", "", node.ErrAmnesia},
		{"lost", in(time.Hour), node.ErrAmnesia}, // an existing directory never gets a WAL
	} {
		if err := install("node-0", c.dir, c.until); err != nil {
			t.Fatal(err)
		}
		n, err := node.Start(node.Options{Dir: filepath.Join(root, c.dir)})
		if err == nil {
			n.Stop()
			err = n.Wait()
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s until %q: %v, want %v", c.dir, c.until, err, c.want)
		}
	}
	for want, err := range map[string]error{
		"different clusters or nodes": install("node-1", "new", ""),
		"not a node directory":        install("node-0", "client", ""),
		"more than 24 hours":          install("node-0", "other", in(48*time.Hour)),
		"not an RFC 3339 time":        install("node-0", "other", "15m"),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestInstallOnlyWaitsForItsSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	const install = "start volume --install-only --identity secrets/node-0"
	expectExit(t, exitUsage, "needs --identity", "start volume --install-only")
	expectExit(t, exitFailed, "--identity", install)
	expectExit(t, exitDone, "", "init --dir secrets --nodes 1")
	expectExit(t, exitDone, "node directory was missing", install)
	expectExit(t, exitDone, "", install)
}
