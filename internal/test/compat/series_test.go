package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// The release's node serves all backups, and the release and this build take turns with one series and its cache.
func TestSeriesOfAReleasedNode(t *testing.T) {
	t.Parallel()
	released := NewestRelease.Binary(t)
	dir, current := filepath.Join(t.TempDir(), "cluster"), testcluster.Tagma(t)
	c := testcluster.NewCLI(t, released).Init(dir, 1)
	c.StartAll(released)
	run := func(tagma string, args ...string) string {
		t.Helper()
		cli := testcluster.NewCLI(t, tagma, "TAGMA_DIR="+dir, "TAGMA_TIMEOUT=1m", "XDG_CACHE_HOME="+filepath.Join(dir, "cache"))
		return cli.Expect(0, "", args...)
	}
	for i := range 4 {
		run(released, "put", fmt.Sprint("large", i), strings.Repeat("v", 100_000))
	}
	writers := []string{released, current, current, released, current}
	for i, tagma := range writers {
		run(released, "put", "backup", fmt.Sprint(i))
		text := run(tagma, "backup", filepath.Join(dir, "series"), "--incremental")
		if strings.Contains(text, "does not know") || strings.Contains(text, "because") {
			t.Errorf("backup %d prints %s", i, text)
		}
	}
	for _, backup := range listSeries(t, dir, "series", len(writers)) {
		run(current, "verify", backup)
		run(released, "verify", backup)
	}
	c.Stop(0)
}
