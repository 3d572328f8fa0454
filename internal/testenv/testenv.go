package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
)

// Runs returns how many iterations a seeded test makes: all of them if FULL is set, as in
// `make test-full`, a quarter by default, and a sixteenth with -short, but at least two.
func Runs(full uint64) uint64 {
	switch {
	case os.Getenv("FULL") != "":
		return full
	case testing.Short():
		return max(2, full/16)
	}
	return max(2, full/4)
}

// RaiseParallelism is for the TestMain of a package whose tests mostly wait for clusters.
// It raises the default of -parallel to at least five.
func RaiseParallelism() {
	if err := flag.Set("test.parallel", strconv.Itoa(max(5, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}

// ReduceGC is for the TestMain of a CPU-bound package. It trades memory for time.
func ReduceGC() {
	debug.SetGCPercent(600)
	debug.SetMemoryLimit(1 << 30)
}

// Build runs `go build -o output` in dir. It omits debug information, which is slow to link.
func Build(dir, output string, packages ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-buildvcs=false", "-ldflags=-w", "-o", output}, packages...)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
