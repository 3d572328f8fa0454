package live

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/mix"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestMix is one short run. Its entries are listed, so that a new one does not change what the seed draws.
func TestMix(t *testing.T) {
	testenv.FullTier(t)
	binary := filepath.Join(t.TempDir(), "tagma")
	if err := testenv.Build(".", binary, "../../../cmd/tagma"); err != nil {
		t.Fatal(err)
	}
	matrix := filepath.Join(t.TempDir(), "pairs.json")
	cmd := mixCmd()
	cmd.SetOut(t.Output())
	cmd.SetArgs([]string{"--binary", binary, "--seed", "1", "--time", "8s", "--matrix", matrix, "--entries",
		"bank,snapshots,leases,watches,split,restore-table,kill"})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if pairs, err := mix.ReadMatrix(matrix); err != nil || len(pairs) == 0 {
		t.Errorf("nothing has overlapped: %v", err)
	}
}

func TestMixRefusesBadFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--entries bank,flood":            `no entry "flood"`,
		"--without flood":                 `no entry "flood"`,
		"--time 0s":                       "--time",
		"--entries bank --binary missing": "make build",
	} {
		cmd := mixCmd()
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		cmd.SetArgs(strings.Fields(args))
		if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}
