package testenv

import (
	"fmt"
	"log"
	"os"
	"testing"
)

// Tier says how much of the test suite runs. Each tier includes the ones before it.
type Tier int

// The tiers, which the environment variable TIER selects by their names in lower case.
const (
	Quick Tier = iota // the default, which needs only Go
	Full              // what `make check-all` runs; it also needs the git history and the nested modules
	Long              // what `make long` runs: the slowest tests, and every seed of the seeded ones
)

// A misspelt tier must fail even if the selected tests never ask for it.
func init() { CurrentTier() }

// CurrentTier returns the tier that TIER selects, and ends the process if there is no such tier.
//
// It reads the variable on every call, because `go test` keys a cached result only on the
// variables that were read while tests ran.
func CurrentTier() Tier {
	tier, err := parseTier(os.Getenv("TIER"))
	if err != nil {
		log.Fatal(err)
	}
	return tier
}

func parseTier(name string) (Tier, error) {
	switch name {
	case "", "quick":
		return Quick, nil
	case "full":
		return Full, nil
	case "long":
		return Long, nil
	}
	return 0, fmt.Errorf("TIER=%q is not a tier of tests; set it to quick, full or long", name)
}

// FullTier leaves a test out of the quick tier. Only FullTier and LongTier may skip a test.
func FullTier(t testing.TB) {
	t.Helper()
	if CurrentTier() < Full {
		t.Skip("this test runs with TIER=full")
	}
}

// Slow is FullTier for a test that needs only Go. With SLOW=1 the quick tier runs it too, which is
// how the generated mutants and the race detector of `make check-all` get it.
func Slow(t testing.TB) {
	t.Helper()
	if os.Getenv("SLOW") == "" {
		FullTier(t)
	}
}

// LongTier leaves a test to `make long`.
func LongTier(t testing.TB) {
	t.Helper()
	if CurrentTier() < Long {
		t.Skip("this test runs with TIER=long")
	}
}

// Runs returns how many iterations a seeded test makes: all of them in the long tier, a quarter
// in the full tier, and a sixteenth in the quick tier or with -short, but at least two.
func Runs(all uint64) uint64 {
	switch tier := CurrentTier(); {
	case tier == Long:
		return all
	case tier == Quick || testing.Short():
		return max(2, all/16)
	}
	return max(2, all/4)
}
