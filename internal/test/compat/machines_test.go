package compat

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// The release's counter stands for its users' machines. Built with that release, it writes data.
// Built from the same source with this library, it continues from that data, and passes its sim.Check.
func TestReleasedMachinesKeepWorking(t *testing.T) {
	testenv.LongTier(t)
	old, current := filepath.Join(t.TempDir(), "counter"), releasedCounterOnThisLibrary(t)
	build(t, NewestRelease.Source(t), "-o", old, "./examples/counter")
	nodes := testcluster.NewCLI(t, NewestRelease.Binary(t)).Init(filepath.Join(t.TempDir(), "cluster"), 4)
	for _, step := range []struct {
		programs    [4]string
		amount, sum string
	}{
		{[4]string{old, old, old, old}, "5", "5"},
		{[4]string{current, current, old, old}, "7", "12"},
		{[4]string{current, current, current, current}, "30", "42"},
	} {
		for id, program := range step.programs {
			nodes.StartCommand(id, testcluster.NewCLI(t, program).Command("node", nodes.NodeDir(id)))
		}
		counter := testcluster.NewCLI(t, step.programs[0])
		testcluster.Await(t, func() error { return counter.Run("add", nodes.Dir, "0").Err() }) // until the nodes have started
		counter.Expect(0, step.sum, "add", nodes.Dir, step.amount)
		nodes.Kill(0, 1, 2, 3)
	}
}

// releasedCounterOnThisLibrary builds and tests the release's example with the working tree's packages.
func releasedCounterOnThisLibrary(t *testing.T) (program string) {
	t.Helper()
	const example = "./examples/counter"
	root, out := testcluster.Source(t), t.TempDir()
	replace := map[string]string{}
	for _, file := range []string{"main.go", "main_test.go"} {
		replace[filepath.Join(root, example, file)] = filepath.Join(NewestRelease.Source(t), example, file)
	}
	text, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	check(t, err)
	overlay, program := filepath.Join(out, "overlay.json"), filepath.Join(out, "counter")
	check(t, os.WriteFile(overlay, text, 0o600))
	build(t, root, "-overlay", overlay, "-o", program, example)
	testcluster.NewCLI(t, "go").In(root).Output("test", "-trimpath", "-vet=off", "-overlay", overlay, example)
	return program
}

// counter is the machine of the fixture Counter.
type counter struct{}

func (counter) MachineName() string { return "counter" }

func (counter) Execute(rows machine.Rows, call machine.Call) []byte {
	sum := make([]byte, 8)
	if value, ok := rows.Get([]byte("sum")); ok {
		copy(sum, value)
	}
	if len(call.Op) == 8 {
		binary.BigEndian.PutUint64(sum, binary.BigEndian.Uint64(sum)+binary.BigEndian.Uint64(call.Op))
		rows.Set([]byte("sum"), sum)
	}
	return sum
}

// checkCounter migrates as a program with its own command line does. The additions are only in the WAL.
func checkCounter(t *testing.T, nodes *testcluster.Processes) {
	to := node.NewCluster{Dir: filepath.Join(nodes.Dir, "migrated"), Operator: filepath.Join(nodes.Dir, "operator"), Migrate: true}
	must(node.Recover(counter{}, nodeDirs(nodes.Dir), to))
	replaceNodeDirs(t, nodes.Dir, to.Dir)
	sum := must(serve(t, nodes, counter{}).Do(t.Context(), binary.BigEndian.AppendUint64(nil, 1)))
	if got := binary.BigEndian.Uint64(sum); got != 43 {
		t.Errorf("the sum is %d, want 43", got)
	}
}

// serve runs the only node of a cluster in this process, and connects to it.
func serve(t *testing.T, nodes *testcluster.Processes, m machine.Machine) *client.Client {
	n := must(node.Start(node.Options{Dir: nodes.NodeDir(0), Machine: m}))
	t.Cleanup(func() {
		n.Stop()
		check(t, n.Wait())
	})
	return connect(t, nodes.Dir, "")
}
