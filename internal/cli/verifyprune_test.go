//go:build unix

package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// hookedWriter runs a function before its first write.
type hookedWriter struct {
	text   strings.Builder
	before func()
}

func (w *hookedWriter) Write(p []byte) (int, error) {
	if w.text.Len() == 0 {
		w.before()
	}
	return w.text.Write(p)
}

// Verify prints its first notice after it has chosen the newest backup, and before it reads that.
func TestVerifyStartsAgainIfItsBackupIsPruned(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, series := startDemo(t), filepath.Join(t.TempDir(), "series")
	backUp := func() { c.ok("", "backup", series, "--incremental", "--dir", filepath.Join(c.dir, "operator")) }
	backUp()
	var out strings.Builder
	notices := &hookedWriter{before: func() {
		backUp()
		c.ok("", "backup", "prune", series, "--keep", "1")
	}}
	a := &app{out: &out, err: notices}
	err := a.verifyBackup(t.Context(), series, node.NewCluster{DryRun: true})
	if err != nil || !strings.Contains(out.String(), "000002-") || !strings.Contains(notices.text.String(), "starting again") {
		t.Errorf("verify returns %v, and prints %q after %q", err, out.String(), notices.text.String())
	}
}
