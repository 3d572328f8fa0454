package testenv

import (
	"flag"
	"fmt"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"time"
)

// RaiseParallelism is for the TestMain of a package whose tests mostly wait for clusters.
// It raises the default of -parallel to at least five, except under the race detector, which
// leaves such clusters bound by the CPU.
func RaiseParallelism() {
	if race {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(max(5, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}

// Patience is how long a test waits for one condition of a cluster before it fails.
func Patience() time.Duration {
	if race {
		return 5 * time.Minute
	}
	return 2 * time.Minute
}

// ReduceGC is for the TestMain of a CPU-bound package. It trades memory for time.
func ReduceGC() {
	debug.SetGCPercent(600)
	debug.SetMemoryLimit(1 << 30)
}

// Build writes the programs of main packages to output, which is a file or an existing
// directory. The packages are named relative to dir.
//
// It uses `go run`, because that caches the executable, while `go build` would link it again for
// each package of tests.
func Build(dir, output string, packages ...string) error {
	for _, name := range packages {
		cmd := exec.Command("go", "run", "-C", dir, "-buildvcs=false", "-exec", `sh -c 'cp "$0" "$OUTPUT"'`, name)
		cmd.Env = append(cmd.Environ(), "OUTPUT="+output)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return nil
}
