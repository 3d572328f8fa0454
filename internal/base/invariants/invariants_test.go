package invariants

import (
	"flag"
	"os/exec"
	"testing"
)

func TestEnabledInTestsWithoutBenchmarks(t *testing.T) {
	if want := flag.Lookup("test.bench").Value.String() == ""; Enabled() != want {
		t.Errorf("Enabled is %t", !want)
	}
	for arg, want := range map[string]bool{"-test.bench=.": true, "--test.bench": true, "-test.benchtime=1x": false} {
		if selectsBenchmarks(arg) != want {
			t.Errorf("%s selects benchmarks: %t", arg, !want)
		}
	}
}

func TestProgramRunsNoAssertionsUntilItAsks(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "run", "./testdata/program").CombinedOutput()
	if err != nil || string(out) != "false\ntrue\n" {
		t.Errorf("the program prints %q: %v", out, err)
	}
}
