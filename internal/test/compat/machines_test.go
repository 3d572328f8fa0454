package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A machineCall is a command of an example's client, without its cluster, and a part of what it prints.
type machineCall struct{ command, args, want string }

// The examples of each release stand for its users' machines. Built with that release, they write data.
// Built from the same source with this library, they continue from it, and the counter passes its sim.Check.
func TestReleasedMachinesKeepWorking(t *testing.T) {
	calls := map[string][3]machineCall{
		"counter": {{"add", "5", "5"}, {"add", "7", "12"}, {"add", "30", "42"}},
		"ledger":  {{"do", "pay bank ann 50", ""}, {"do", "pay ann bob 8", ""}, {"do", "balances", "ann 42"}},
	}
	// These change nothing, so they can be repeated until the nodes have started.
	probes := map[string]machineCall{"counter": {"add", "0", ""}, "ledger": {"do", "balances", ""}}
	for _, r := range Releases() {
		for example, calls := range calls {
			t.Run(r.String()+"/"+example, func(t *testing.T) {
				if example == "counter" {
					testenv.LongTier(t)
				}
				old, current := filepath.Join(t.TempDir(), example), r.exampleOnThisLibrary(t, example)
				build(t, r.Source(t), "-o", old, "./examples/"+example)
				nodes := testcluster.NewCLI(t, r.Binary(t)).Init(filepath.Join(t.TempDir(), "cluster"), 4)
				for i, programs := range [][4]string{{old, old, old, old}, {current, current, old, old}, {current, current, current, current}} {
					for id, program := range programs {
						nodes.StartCommand(id, testcluster.NewCLI(t, program).Command("node", nodes.NodeDir(id)))
					}
					testcluster.Await(t, func() error { return probes[example].run(t, programs[0], nodes.Dir) })
					check(t, calls[i].run(t, programs[0], nodes.Dir))
					nodes.Kill(0, 1, 2, 3)
				}
			})
		}
	}
}

func (c machineCall) run(t *testing.T, program, cluster string) error {
	return testcluster.NewCLI(t, program).Run(append([]string{c.command, cluster}, strings.Fields(c.args)...)...).Check(0, c.want)
}

// exampleOnThisLibrary builds an example of the release with the working tree's packages.
func (r Release) exampleOnThisLibrary(t *testing.T, example string) (program string) {
	t.Helper()
	root, out := testcluster.Source(t), t.TempDir()
	files, err := filepath.Glob(filepath.Join(r.Source(t), "examples", example, "*.go"))
	check(t, err)
	replace := map[string]string{filepath.Join(root, "examples", example, "main_test.go"): ""} // unless the release has one
	for _, file := range files {
		replace[filepath.Join(root, "examples", example, filepath.Base(file))] = file
	}
	text, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	check(t, err)
	overlay, program := filepath.Join(out, "overlay.json"), filepath.Join(out, example)
	check(t, os.WriteFile(overlay, text, 0o600))
	build(t, root, "-overlay", overlay, "-o", program, "./examples/"+example)
	if example == "counter" { // the ledger's test uses internal packages, as no user's can
		testcluster.NewCLI(t, "go").In(root).Output("test", "-trimpath", "-vet=off", "-overlay", overlay, "./examples/"+example)
	}
	return program
}
