package examples

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// The module's go.sum goes into a log whose node 2 lies. A restore then loses its second half.
func TestTransparencyLogOfGoSum(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	text, err := os.ReadFile("../go.sum")
	if err != nil {
		t.Fatal(err)
	}
	lines, work := strings.SplitAfter(strings.TrimSpace(string(text)), "\n"), t.TempDir()
	half := len(lines) / 2
	binary := testcluster.Program(t, "examples/transparency/cmd/transparency")
	program := testcluster.NewCLI(t, binary).In(work)
	audit := testcluster.NewCLI(t, testcluster.Program(t, "examples/transparency/cmd/audit")).In(work)

	nodes := program.Init(filepath.Join(work, "log"), 4, "--demo")
	nodes.Start(2, binary, "--byzantine", "lie")
	for _, id := range []int{0, 1, 3} {
		nodes.Start(id, binary)
	}
	audit.Stdin(strings.Join(lines[:half], "")).Expect(0, fmt.Sprint(half, " records"), "log", "early")
	program.Expect(0, "", "backup", "monday", "--dir", "log", "--timeout", "1m")
	audit.Stdin(string(text)).Expect(0, fmt.Sprint(len(lines), " records"), "log", "late")
	testcluster.Await(t, func() error { return program.Run("status", "--dir", "log").Check(4, "lying") })

	nodes.Kill(0, 1, 2, 3)
	program.Expect(0, "", append([]string{"restore", "monday", "--spare-keys", "--dir", "restored", "--operator", "log/operator"}, testcluster.AddressFlags(t, "--node", 4)...)...)
	testcluster.Attach(t, filepath.Join(work, "restored")).StartAll(binary)
	audit.Expect(1, "has forked: it has", "restored", "late")
	audit.Stdin("another record\n"+string(text)).Expect(0, fmt.Sprint(len(lines)+1, " records"), "restored", "early")
	audit.Expect(1, "has forked within", "restored", "late")
}
